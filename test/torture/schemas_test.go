package torture

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

func TestSchemaCheckFindsPlantedFaults(t *testing.T) {
	token := func(credentials ...*metadatav1.UserScramCredential) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: &metadatav1.DelegationToken{Credentials: credentials}}}
	}
	planted := &metadatav1.UserScramCredential{}
	planted.ProtoReflect().SetUnknown(append(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
	older, newer := token(), &metadatav1.Record{Kind: &metadatav1.Record_DeniedCertificate{DeniedCertificate: &metadatav1.DeniedCertificate{}}}
	raise := &metadatav1.Record{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: fsm.FeatureVersion, Level: fsm.NewestLevel}}}
	for want, log := range map[string]map[uint64]*metadatav1.Record{
		"[]": {2: older, 3: raise, 4: newer},
		"entry 2 of term 1: a build of level 2 cannot read": {2: newer, 3: raise, 4: newer},
		"entry 4 of term 1":                {2: raise, 3: newer, 4: token(planted)},
		"no node has the entries 2 to 2":   {3: raise, 4: newer},
		"the run does not test the levels": {2: older, 3: raise, 4: older},
	} {
		s := newSchemaChecker()
		s.counts[previousLevel].Snapshots.Total, s.counts[fsm.NewestLevel].Snapshots.Newer = 1, 1
		for index, record := range log {
			data, err := proto.Marshal(&metadatav1.Envelope{
				Format: 1, ClusterId: "c", Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{1}}.Proto(),
				Batches: []*metadatav1.Batch{{Records: []*metadatav1.Record{record}}},
			})
			if err != nil {
				t.Fatal(err)
			}
			entry := raftstore.LogEntry{Index: index, Term: 1, Kind: "LogCommand", Data: data}
			s.entries = append(s.entries, entry, entry) // from two nodes
		}
		s.checkLog()
		s.checkCoverage()
		if got := s.violations; len(got) > 1 || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}
