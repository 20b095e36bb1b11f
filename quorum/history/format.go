package history

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// formatPartitionChange lists the fields that differ, for example "ISR [1 2 3] -> [1 2]".
func formatPartitionChange(old, now *fsm.Partition) string {
	var parts []string
	if old.Leader != now.Leader || old.LeaderEpoch != now.LeaderEpoch {
		parts = append(parts, fmt.Sprintf("leader %s -> %s (leader epoch %d -> %d)", formatLeader(old.Leader), formatLeader(now.Leader), old.LeaderEpoch, now.LeaderEpoch))
	}
	for _, l := range []struct {
		name     string
		old, now []int32
	}{
		{"ISR", old.ISR, now.ISR},
		{"replicas", old.Replicas, now.Replicas},
		{"adding", old.Adding, now.Adding},
		{"removing", old.Removing, now.Removing},
		{"eligible leader replicas", old.ELR, now.ELR},
	} {
		if !slices.Equal(l.old, l.now) {
			parts = append(parts, fmt.Sprintf("%s %v -> %v", l.name, l.old, l.now))
		}
	}
	if old.AwaitingInventory != now.AwaitingInventory {
		parts = append(parts, map[bool]string{true: "waiting for replicas to report their logs", false: "no longer waiting for replica reports"}[now.AwaitingInventory])
	}
	if old.Recovering != now.Recovering {
		parts = append(parts, map[bool]string{true: "unclean election (acknowledged records may be lost)", false: "leader has recovered"}[now.Recovering])
	}
	if len(parts) == 0 {
		parts = append(parts, fmt.Sprintf("partition epoch %d -> %d", old.PartitionEpoch, now.PartitionEpoch))
	}
	return strings.Join(parts, ", ")
}

func formatLeader(id int32) string {
	if id < 0 {
		return "none"
	}
	return fmt.Sprint(id)
}

func formatConfigs(entries []fsm.ConfigEntry) string {
	words := make([]string, 0, len(entries))
	for _, e := range entries {
		words = append(words, e.Key+"="+e.Value)
	}
	return strings.Join(words, " ")
}

func orNone(text string) string {
	if text == "" {
		return "none"
	}
	return text
}
