package quorumcmd

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/skiffmq/skiff/cmd/daemon"
	"github.com/skiffmq/skiff/quorum"
)

// adminGrace is how long requests to the admin server may still take when the process stops.
const adminGrace = time.Second

// newRegistry gives a registry with the metrics of the process itself.
func newRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// serveAdmin serves every admin listener until the function that it returns is called.
func serveAdmin(listeners []net.Listener, node *quorum.Node, registry *prometheus.Registry, logger hclog.Logger) (stop func()) {
	a := daemon.Admin{
		Ready:    func() (bool, string) { s := node.Status(); return s.Ready, s.NotReady },
		Checks:   func() []daemon.Check { return checks(node.Status()) },
		Status:   func() any { return adminStatus(node.Status()) },
		Registry: registry,
	}
	servers := make([]*daemon.Server, 0, len(listeners))
	for _, l := range listeners {
		servers = append(servers, daemon.Serve(l, a))
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), adminGrace)
		defer cancel()
		for _, s := range servers {
			if err := s.Close(ctx); err != nil {
				logger.Warn("the admin server did not stop cleanly", "error", err)
			}
		}
	}
}

// checks are the parts of /readyz?verbose. A node that is not registered serves, and is ready.
func checks(s quorum.Status) []daemon.Check {
	return []daemon.Check{
		{Name: "quorum", OK: s.Ready, Reason: s.NotReady},
		{Name: "registration", OK: s.NotRegistered == "", Reason: s.NotRegistered},
	}
}

// adminStatus is the node's status as /status tells it.
func adminStatus(s quorum.Status) daemon.Status {
	out := daemon.Status{
		Role: "quorum", NodeID: s.NodeID, PID: os.Getpid(), ClusterID: s.ClusterID,
		Ready: s.Ready, NotReadyReason: s.NotReady, Version: daemon.Version(),
		QuorumStatus: &daemon.QuorumStatus{
			RaftState: s.RaftState, Term: s.Term, LeaderID: s.LeaderID,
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
		id := img.Lineage().ID
		out.Lineage = daemon.Lineage{Number: id.Number, UUID: id.UUID.String()}
		out.Unconfirmed = !img.Confirmed()
		out.MetadataOffset, out.ControllerEpoch, out.Digest = img.AppliedOffset(), img.ControllerEpoch(), img.Digest().String()
	}
	return out
}

// timeText is RFC 3339, empty for never.
func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
