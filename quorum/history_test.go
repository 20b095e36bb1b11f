package quorum_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// metricOf reads one value.
func metricOf(t *testing.T, r *prometheus.Registry, name string) float64 {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue() + f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}

// Entries must be in the history's files before Raft compacts them, so that a crash cannot lose them.
func TestSnapshotWaitsForTheHistory(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		n := c.Nodes[0]
		for round := range int32(5) {
			for broker := range int32(10) {
				mustRegister(t, c, 10*round+broker)
			}
			next := n.Image().NextOffset()
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
			killed := filepath.Join(t.TempDir(), "history") // the state that a kill would leave
			if err := os.CopyFS(killed, os.DirFS(filepath.Join(n.Dir, "history"))); err != nil {
				t.Fatal(err)
			}
			l, err := history.Open(history.Options{Dir: killed})
			if err != nil {
				t.Fatal(err)
			}
			if got := l.Image().NextOffset(); got < next || len(l.Holes()) > 0 {
				t.Errorf("a snapshot at metadata offset %d was taken while the history ended at %d, holes %v", next, got, l.Holes())
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A power cut loses the unsynced end of the history. The Raft log still has those entries, because snapshots wait for
// the sync.
func TestHistoryThatLostItsEndIsMendedFromTheLog(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		n := c.Nodes[0]
		mustRegister(t, c, 1)
		if err := n.TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		begun := n.HistoryLog().Spans()[0]
		for broker := range int32(10) {
			mustRegister(t, c, 10+broker)
		}
		c.Crash(n)
		file := filepath.Join(n.Dir, "history", "00000000000000000001.history")
		if err := os.Truncate(file, begun.Bytes+7); err != nil {
			t.Fatal(err)
		}
		c.Start(n)
		c.AwaitSame()
		mustRegister(t, c, 60)
		time.Sleep(2 * time.Second)
		if holes := n.HistoryLog().Holes(); len(holes) > 0 {
			t.Errorf("holes %v", holes)
		}
		wantWhole(t, n, n)
	})
}

// breakHistory makes a node's history directory unavailable.
func breakHistory(t *testing.T, n *quorumtest.Node) (mend func()) {
	t.Helper()
	dir := filepath.Join(n.Dir, "history")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

// Snapshots wait for a failing history only until the log is too large. The metrics show both phases.
func TestBrokenHistoryDelaysSnapshotsWithinABound(t *testing.T) {
	t.Parallel()
	for name, patient := range map[string]bool{"little log": true, "much log": false} {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				registry := prometheus.NewRegistry()
				c := quorumtest.New(t, 1, func(cfg *quorum.Config) {
					cfg.History.MaxBytes, cfg.Registerer = 4096, registry // roll segments early
					if !patient {
						cfg.SnapshotBytes = 1
					}
				})
				n := c.Nodes[0]
				mustRegister(t, c, 1)
				time.Sleep(20 * time.Second) // let the initial snapshots finish
				mend := breakHistory(t, n)
				for broker := range int32(20) {
					mustRegister(t, c, 10+broker)
				}
				c.Await("a fault", func() bool { return metricOf(t, registry, "skiff_history_failing") == 1 })
				without := func() float64 { return metricOf(t, registry, "skiff_history_snapshots_without_total") }
				if patient {
					err := n.TakeSnapshot()
					if err == nil || !strings.Contains(err.Error(), "until the history is synced") || without() != 0 {
						t.Errorf("%v, %g snapshots without the history; want it to wait", err, without())
					}
				} else {
					mustRegister(t, c, 50) // grow the log until a snapshot is due
					c.Await("a snapshot without the history", func() bool { return without() > 0 })
				}
				mend()
				c.Await("no fault", func() bool { return metricOf(t, registry, "skiff_history_failing") == 0 })
				had := without()
				mustRegister(t, c, 60)
				if patient {
					if err := n.TakeSnapshot(); err != nil {
						t.Error(err)
					}
				} else {
					time.Sleep(30 * time.Second)
				}
				if without() != had {
					t.Error("a snapshot did not wait for the recovered history")
				}
			})
		})
	}
}
