package bootstrap

import (
	"slices"
	"testing"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestARollbackNeverExcludesAllBrokers(t *testing.T) {
	for name, tc := range map[string]struct {
		marksLost bool
		want      []int32
	}{
		"leader of this build":     {marksLost: true, want: []int32{2}},
		"leader of an older build": {},
	} {
		var f recoverFlow
		f.noteRollback(inspection{InspectResponse: &quorumv1.InspectResponse{
			Brokers: []*quorumv1.BrokerPosition{{BrokerId: 1, Lost: tc.marksLost}, {BrokerId: 2}},
		}})
		if !slices.Equal(f.rolledBackBrokers, tc.want) {
			t.Errorf("%s: the copies of the brokers %v are excluded, want %v", name, f.rolledBackBrokers, tc.want)
		}
	}
}
