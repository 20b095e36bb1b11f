package moves

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

// rollingRestart restarts the nodes one at a time, and waits for full ISRs after each.
func rollingRestart(t *testing.T, m *moves) {
	const topic = "rolled"
	m.create(t, topic, m.size.rolled, 3, nil, nil)
	if _, err := m.spread(m.seen.image.Load(), topic); err != nil {
		t.Errorf("before anything was restarted: %v", err)
	}
	work := harness.StartLoad(t, m.BootstrapServers(), topic, m.size.rolled, m.size.perSecond)
	for _, name := range slices.Concat(m.ofRole(localcluster.Broker), m.ofRole(localcluster.Quorum)) {
		began := time.Now()
		m.StopNode(name)
		stopped := since(began)
		m.Restart(name)
		ready := since(began)
		m.seen.await(t, "every ISR is full after the restart of "+name, func(img *fsm.Image) error { return fullISRs(img, topic) })
		m.report.note("%s: stopped after %s, ready after %s, every ISR full after %s", name, stopped, ready, since(began))
	}
	ended := time.Now()
	m.seen.await(t, "leaders are spread evenly", func(img *fsm.Image) error {
		if err := fullISRs(img, topic); err != nil {
			return err
		}
		_, err := m.spread(img, topic)
		return err
	})
	took := time.Since(ended)
	if took > evenWithin && *full {
		t.Errorf("leaders are spread evenly %v after the last restart, want %v", took, evenWithin)
	}
	words, _ := m.spread(m.seen.image.Load(), topic) // it was even a moment ago
	m.report.note("leaders even and ISRs full %.2f s after the last restart: %s", took.Seconds(), words)
	work.AwaitProgress(t)
	m.report.note("%s", work.End(t, m.BootstrapServers()))
	m.checkHistory(t, topic)
}

// spread describes the distribution of leaders, and returns an error if it is unbalanced.
func (m *moves) spread(img *fsm.Image, topic string) (string, error) {
	byBroker, byRack, err := leadersOf(img, topic)
	if err != nil {
		return "", err
	}
	words := fmt.Sprintf("brokers %v (%.0f %% from even), racks %v (%.0f %%)",
		byBroker, farthest(byBroker), byRack, farthest(byRack))
	if v := slices.Concat(CheckSpread("broker", byBroker), CheckSpread("rack", byRack)); len(v) > 0 {
		return words, fmt.Errorf("%v", v)
	}
	return words, nil
}
