package bootstrap

import (
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

func TestARollbackNeverExcludesAllBrokers(t *testing.T) {
	var f recoverFlow
	f.noteRollback(reportsAt("c1:9093", 0, 1, 2))
	w := recovery.Witness{BrokerID: 2}
	if f.excludeIfRolledBack(&w); w.Unusable != "" {
		t.Errorf("no broker has the lost changes, but a copy is excluded: %s", w.Unusable)
	}
}

func TestAfterARollbackOnlyCopiesWithLostChangesCount(t *testing.T) {
	var f recoverFlow
	f.noteRollback(inspection{InspectResponse: &quorumv1.InspectResponse{
		Status:  &quorumv1.StatusResponse{ControllerEpoch: 5, NextMetadataOffset: 100},
		Brokers: []*quorumv1.BrokerPosition{{BrokerId: 1, Lost: true}, {BrokerId: 2}},
	}})
	for name, tc := range map[string]struct {
		broker int32
		next   int64
		usable bool
	}{
		"marked as lost":                 {broker: 1, next: 90, usable: true},
		"followed the quorum":            {broker: 2, next: 100},
		"has not reported to the leader": {broker: 3, next: 100},
		"ahead of the leader":            {broker: 3, next: 101, usable: true},
	} {
		w := recovery.Witness{BrokerID: tc.broker, Committed: recovery.Position{Epoch: 5, Next: tc.next}}
		if f.excludeIfRolledBack(&w); (w.Unusable == "") != tc.usable {
			t.Errorf("%s: the reason for an exclusion is %q, want usable=%t", name, w.Unusable, tc.usable)
		}
	}
}

// reportsAt returns the inspection of a node that has a report of the given age from each broker.
func reportsAt(address string, age time.Duration, brokers ...int32) inspection {
	n := inspection{InspectResponse: &quorumv1.InspectResponse{}, address: address}
	for _, id := range brokers {
		n.Brokers = append(n.Brokers, &quorumv1.BrokerPosition{
			BrokerId: id, ClusterId: fsm.UUID{1}.String(),
			Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}.Proto(), AgeMs: age.Milliseconds(),
		})
	}
	return n
}

func TestAWitnessThatWasPassedIsNotAskedForAgain(t *testing.T) {
	f, s := recoverFlow{flow: &flow{}}, &survey{}
	f.Copies = []Copy{{Witness: recovery.Witness{BrokerID: 2}}}
	if err := f.addBrokers(s, []inspection{reportsAt("c1:9093", time.Minute, 1, 2)}, time.Second); err != nil {
		t.Fatal(err)
	}
	for _, c := range s.copies {
		if c.Unusable == "" || strings.Contains(c.Unusable, "--witness") != (c.BrokerID == 1) {
			t.Errorf("%s: %q", c.Name, c.Unusable)
		}
	}
}
