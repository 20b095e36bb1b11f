package access

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm/authorizer"
)

func newTestAudit(level hclog.Level) (*Audit, *strings.Builder) {
	var out strings.Builder
	return NewAudit(hclog.New(&hclog.LoggerOptions{Output: &out, Level: level, DisableTime: true})), &out
}

func joining(user, group string) Event {
	return Event{
		Client: client(user), Request: "JoinGroup", Operation: authorizer.Read,
		Resource: authorizer.Group(group), Reason: ReasonNoMatch,
	}
}

func TestAuditCountsRepetitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		audit, out := newTestAudit(hclog.Info)
		for range 61 {
			audit.Denied(joining("alice", "a\nb"))
			audit.Allowed(joining("alice", "c"))
			time.Sleep(time.Second)
		}
		const line = `[INFO]  audit: access denied: principal="User:alice" host=10.0.0.1 request=JoinGroup operation=Read resource="Group:a\nb" reason=no_matching_acl`
		if want := line + "\n" + line + " repeated=59\n" + line + "\n"; out.String() != want {
			t.Errorf("got\n%swant\n%s", out, want)
		}
	})
}

func TestAuditIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		audit, out := newTestAudit(hclog.Debug)
		long := strings.Repeat("x", 2000)
		for i := range auditEventsMax {
			audit.Allowed(joining(fmt.Sprint(i), "g"))
			audit.Denied(joining("flood", fmt.Sprint(i, long)))
		}
		for i := range auditEventsMax {
			audit.Denied(joining(fmt.Sprint(i), "g"))
		}
		time.Sleep(auditWindow)
		audit.Denied(joining("late", "g"))
		for text, want := range map[string]int{
			"User:flood": auditPrincipalEventsMax, "access denied": auditEventsMax + 1, "access allowed": auditEventsMax,
			"dropped above the rate limit: count=1000": 1, long[:auditNameBytesMax]: 0,
		} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines with %.40q, want %d", got, text, want)
			}
		}
	})
}
