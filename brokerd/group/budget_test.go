package group

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// sizedJoin returns a JoinGroup with this many bytes of metadata and timeouts of 30 minutes.
func sizedJoin(group string, bytes int) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version: 1, Group: group, SessionTimeoutMillis: 1_800_000,
		RebalanceTimeoutMillis: 1_800_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, bytes)}},
	}
}

func joinFrom(ctx context.Context, c *Coordinator, host string, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	return c.Handle(ctx, req.Group, machine.Call{Request: req, Host: host}).(*kmsg.JoinGroupResponse)
}

func TestANewMemberLeavesWithItsConnection(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // within the initial rebalance delay
		defer cancel()
		joinFrom(ctx, c, "a", sizedJoin("g", 900_000))
		synctest.Wait()
		if s := c.Stats(); s != (Stats{}) {
			t.Errorf("left behind: %+v", s)
		}
	})
}

func TestOneHostCannotExhaustTheMemberBudget(t *testing.T) {
	for name, fill := range map[string]func(ctx context.Context, c *Coordinator, group string) int16{
		"metadata": func(ctx context.Context, c *Coordinator, group string) int16 {
			return joinFrom(ctx, c, "a", sizedJoin(group, 30_000)).ErrorCode
		},
		"unused member ids": func(ctx context.Context, c *Coordinator, group string) int16 {
			req := sizedJoin(group+strings.Repeat("x", 30_000), 0)
			req.Version = 9
			return joinFrom(ctx, c, "a", req).ErrorCode
		},
		"assignments": func(ctx context.Context, c *Coordinator, group string) int16 {
			id := joinFrom(ctx, c, "a", sizedJoin(group, 0)).MemberID
			req := &kmsg.SyncGroupRequest{Group: group, MemberID: id, Generation: 1}
			req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: id, MemberAssignment: make([]byte, 30_000)}}
			return c.Handle(ctx, group, machine.Call{Request: req}).(*kmsg.SyncGroupResponse).ErrorCode
		},
	} {
		t.Run(name, func(t *testing.T) {
			within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
				c.budget.limit = 1 << 20
				var code int16
				for i := range 40 {
					code = fill(t.Context(), c, strconv.Itoa(i))
				}
				if used := c.Stats().MemberBytes; code != kerr.CoordinatorNotAvailable.Code || used > c.budget.limit/2 {
					t.Errorf("last error code %d with %d bytes in use", code, used)
				}
				for host, bytes := range map[string]int{"a": 100, "b": 300_000} {
					if code := joinFrom(t.Context(), c, host, sizedJoin(host, bytes)).ErrorCode; code != 0 {
						t.Errorf("host %s cannot join with %d bytes: error code %d", host, bytes, code)
					}
				}
				c.shards.Lead(fsm.UUID{1}, 1, nil)
				synctest.Wait()
				if used := c.Stats().MemberBytes; used != 0 {
					t.Errorf("%d bytes in use after the partition moved away", used)
				}
			})
		})
	}
}

func TestALargeGroupGetsThreeQuartersOfWhatOthersLeave(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		const member = 1 << 10
		b := c.budget
		b.limit = 1 << 20
		for _, group := range []string{"first", "second", "third"} {
			want := (b.limit - b.used) * 3 / 4
			for o := (state.Owner{Group: group}); b.Allows(o, member); o.Host += "x" {
				b.Add(o, member)
			}
			if got := b.byGroup[group]; got != want {
				t.Errorf("the %s group has %d bytes, want %d", group, got, want)
			}
		}
	})
}

func TestOversizedMembersAreRejected(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		if code := joinFrom(t.Context(), c, "a", sizedJoin("g", 3_900_000)).ErrorCode; code != kerr.MessageTooLarge.Code {
			t.Errorf("3.9 MB of metadata: error code %d", code)
		}
		// The group record has a 16-bit length for the name. A longer name would make the record unreadable.
		req := sizedJoin("h", 0)
		req.Protocols[0].Name = strings.Repeat("x", 1<<15)
		if code := joinFrom(t.Context(), c, "a", req).ErrorCode; code != kerr.InconsistentGroupProtocol.Code {
			t.Errorf("a protocol name of 32 KiB: error code %d", code)
		}
	})
}

func TestAStaticMemberCanRestartWhileTheBudgetIsFull(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		join := func(instance string, bytes int, want error) {
			req := sizedJoin("g", bytes)
			req.Version, req.InstanceID = 5, &instance
			if err := kerr.ErrorForCode(joinFrom(t.Context(), c, "a", req).ErrorCode); !errors.Is(err, want) {
				t.Errorf("instance %s with %d bytes: got %v, want %v", instance, bytes, err, want)
			}
		}
		join("one", 100, nil)
		c.budget.Add(state.Owner{Group: "other", Host: "b"}, int(c.budget.limit))
		join("one", 100, nil)
		join("one", 200, kerr.CoordinatorNotAvailable)
		join("two", 100, kerr.CoordinatorNotAvailable)
	})
}
