package quorumcmd

import (
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum"
)

// admin connects the admin server to the node.
func admin(node *quorum.Node, values *config.Values, registry *prometheus.Registry, access daemon.AdminAccess) daemon.Admin {
	access.Image = node.Image
	return daemon.Admin{
		Ready:  func() (bool, string) { s := node.Status(); return s.Ready, s.NotReady },
		Checks: func() []daemon.Check { return checks(node.Status()) },
		Status: func() any {
			status := adminStatus(node.Status())
			status.TLS = append(status.TLS, tlsfiles.NewSet(access.TLS).Status()...)
			return status
		},
		Config:   values,
		Registry: registry,
		Access:   access,
	}
}

// checks returns the details of /readyz?verbose. A failed registration is listed, but does not make the node unready.
func checks(s quorum.Status) []daemon.Check {
	return []daemon.Check{
		{Name: "quorum", OK: s.Ready, Reason: s.NotReady},
		{Name: "registration", OK: s.NotRegistered == "", Reason: s.NotRegistered},
	}
}

// adminStatus converts the node's status for /status.
func adminStatus(s quorum.Status) daemon.Status {
	out := daemon.Status{
		Role: "quorum", NodeID: s.NodeID, PID: os.Getpid(), ClusterID: s.ClusterID,
		Ready: s.Ready, NotReadyReason: s.NotReady, Version: daemon.Version(), TLS: s.TLS,
		QuorumStatus: &daemon.QuorumStatus{
			RaftState: s.RaftState, Term: s.Term, LeaderID: s.LeaderID, Members: s.Members,
			Active: s.Active, ActiveController: s.ActiveController, Frozen: s.Frozen,
		},
	}
	if a := s.Archive; a != nil {
		out.SnapshotArchive = &daemon.SnapshotArchive{
			Dir: a.Dir, LastSuccess: timeText(a.LastSuccess), LastWritten: timeText(a.LastWritten), LastFile: a.LastFile,
			LastError: a.LastError, LastErrorAt: timeText(a.LastErrorAt), Failing: a.Failing,
		}
	}
	if img := s.Image; img != nil {
		out.SetImage(img)
		out.Unconfirmed = !img.Confirmed()
		for mark := range img.Marks(fsm.MarkRemoved) {
			out.RemovedBrokers = append(out.RemovedBrokers, mark.Broker)
		}
	}
	return out
}

// timeText formats t as RFC 3339, and the zero time as "".
func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
