package cli

import (
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestConfirmWarnsOfAShortenedListOfStrays(t *testing.T) {
	for _, replicas := range [][]*controllerv1.StrayTopicReplica{nil, {{}}} {
		lines := strayRecords(&controllerv1.ListStraysResponse{Topics: []*controllerv1.StrayTopic{{Name: "orders", Replicas: replicas}}})
		if !strings.Contains(lines[0], "orders") || strings.Contains(lines[len(lines)-1], "too many") != (replicas == nil) {
			t.Errorf("%d replicas: %q", len(replicas), lines)
		}
	}
}
