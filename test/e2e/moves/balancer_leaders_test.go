package moves

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

func TestBalancerEvensOutTheLeadersOfEachTopic(t *testing.T) {
	longCase(t)
	topics := []filled{{"a", 12, 3, 1 << 20}, {"b", 12, 3, 1 << 20}, {"c", 12, 3, 1 << 20}, {"d", 12, 3, 1 << 20}, {"e", 50, 3, 1 << 20}}
	for name, balance := range map[string]func(*testing.T, *balanced){
		"apply": func(t *testing.T, b *balanced) { b.skiff(t, "balance", "apply") },
		"auto":  func(t *testing.T, b *balanced) { b.set(t, "balance.mode=auto") },
		"plan": func(t *testing.T, b *balanced) {
			file := filepath.Join(t.TempDir(), "plan.json")
			if err := os.WriteFile(file, []byte(b.skiff(t, "reassign", "plan", "-o", "json")), 0o600); err != nil {
				t.Fatal(err)
			}
			b.skiff(t, "reassign", "apply", file)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := startBalanced(t,
				harness.Options{Controllers: 1, Set: []string{"leader.imbalance.check.interval.seconds=1"}}, topics, 1, 2, 3)
			balance(t, b)
			b.awaitLeaders(t, topics[:4], map[int32]int{1: 3, 2: 3, 3: 3, 4: 3})
			b.skiff(t, "broker", "remove", "1")
			b.awaitLeaders(t, topics[:4], map[int32]int{2: 4, 3: 4, 4: 4})
		})
	}
}

// awaitLeaders waits until the brokers lead that many partitions of each topic.
func (b *balanced) awaitLeaders(t *testing.T, topics []filled, want map[int32]int) {
	t.Helper()
	b.await(t, fmt.Sprint("each topic has the leaders ", want), func(img *fsm.Image) error {
		for _, topic := range topics {
			partitions, err := partitionsOf(img, topic.name)
			leaders := map[int32]int{}
			for _, p := range partitions {
				leaders[p.Leader]++
			}
			if !maps.Equal(leaders, want) {
				return errors.Join(err, fmt.Errorf("%s has %v", topic.name, leaders))
			}
		}
		return b.inSync(img)
	})
}
