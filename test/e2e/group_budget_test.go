package e2e

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/harness"
)

// Members join one group until even the smallest is refused. Another group of the same address must still grow.
func TestOneGroupCannotTakeTheGroupBudget(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "230MiB")
	for _, protocol := range []string{"consumer", "classic"} {
		t.Run(protocol, func(t *testing.T) {
			cluster := harness.Start(t,
				harness.Options{Controllers: 1, Brokers: 1, Set: []string{"offsets.topic.num.partitions=1"}})
			conn, err := wire.Dial(t.Context(), cluster.BootstrapServers()[0], wire.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			members := 0
			join := func(group string, bytes int) error {
				members++
				if protocol == "classic" {
					return askForMemberID(t, conn, group)
				}
				return joinWithRack(t, conn, group, members, bytes)
			}
			harness.Eventually(t, time.Minute, "the coordinator is loaded", func() error {
				_, err := conn.Request(t.Context(), &kmsg.FindCoordinatorRequest{CoordinatorKey: "other"})
				return errors.Join(err, join("other", 1))
			})
			greedy := strings.Repeat("g", map[string]int{"consumer": 1, "classic": 15_000}[protocol])
			for _, bytes := range []int{30_000, 10_000, 1} {
				for err = nil; err == nil; {
					err = join(greedy, bytes)
				}
				if !errors.Is(err, kerr.CoordinatorNotAvailable) {
					t.Fatalf("member %d with %d bytes: %v", members, bytes, err)
				}
			}
			for i := range 100 {
				if err := join("other", 1); err != nil {
					t.Fatalf("member %d of the other group: %v", i, err)
				}
			}
		})
	}
}

func joinWithRack(t *testing.T, conn *wire.Conn, group string, member, rackBytes int) error {
	resp, err := conn.Request(t.Context(), &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: strconv.Itoa(member),
		RackID: new(strings.Repeat("r", rackBytes)), RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
}

// askForMemberID sends the first JoinGroup of a member (KIP-394). The budget counts the length of the group id for it.
func askForMemberID(t *testing.T, conn *wire.Conn, group string) error {
	resp, err := conn.Request(t.Context(), &kmsg.JoinGroupRequest{
		Version: 5, Group: group, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	})
	if err != nil || resp.(*kmsg.JoinGroupResponse).ErrorCode == kerr.MemberIDRequired.Code {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.JoinGroupResponse).ErrorCode)
}
