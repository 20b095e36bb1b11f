package history

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Changes of ACLs, credentials and tokens are reported without their secrets.
func TestSecurityIsInTheHistory(t *testing.T) {
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	id := fsm.UUID{3}.Bytes()
	token := &metadatav1.DelegationToken{TokenId: "t", Owner: "User:ann", Requester: "User:ann", IssueTimeMs: 1, ExpiryTimeMs: 2, MaxTimeMs: 9}
	renewed := &metadatav1.DelegationToken{
		TokenId: "t", Owner: "User:ann", Requester: "User:ann", IssueTimeMs: 1, ExpiryTimeMs: 5, MaxTimeMs: 9,
	}
	for i, step := range []struct {
		record *metadatav1.Record
		want   string
	}{
		{&metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: &metadatav1.AccessControlEntry{
			Id: id, ResourceType: 2, ResourceName: "foo", PatternType: 3, Principal: "User:ann", Host: "*", Operation: 3, Permission: 3,
		}}}, "access control entry added: allow User:ann from * to read topic literal foo"},
		{&metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
			RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: id},
		}},
			"access control entry removed: allow User:ann from * to read topic literal foo"},
		{&metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
			Name: "ann", Mechanism: 1, Salt: []byte("SECRET"), StoredKey: []byte("SECRET"), ServerKey: []byte("SECRET"), Iterations: 4096,
		}}}, "credential set: SCRAM-SHA-256 of user ann, 4096 iterations"},
		{&metadatav1.Record{Kind: &metadatav1.Record_RemoveUserScramCredential{RemoveUserScramCredential: &metadatav1.RemoveUserScramCredential{
			Name: "ann", Mechanism: 1,
		}}}, "credential removed: SCRAM-SHA-256 of user ann"},
		{&metadatav1.Record{
			Kind: &metadatav1.Record_DelegationToken{DelegationToken: token},
		}, "delegation token created: token t of User:ann by User:ann renewers [] issued 1 expires 2 at most 9"},
		{&metadatav1.Record{
			Kind: &metadatav1.Record_DelegationToken{DelegationToken: renewed},
		}, "delegation token t of User:ann expires at 5 (was 2)"},
		{&metadatav1.Record{Kind: &metadatav1.Record_RemoveDelegationToken{
			RemoveDelegationToken: &metadatav1.RemoveDelegationToken{TokenId: "t"},
		}},
			"delegation token removed: token t of User:ann by User:ann renewers [] issued 1 expires 5 at most 9"},
		{&metadatav1.Record{
			Kind: &metadatav1.Record_DeniedCertificate{DeniedCertificate: &metadatav1.DeniedCertificate{Name: "User:eve"}},
		}, "certificate denied: User:eve"},
		{&metadatav1.Record{Kind: &metadatav1.Record_RemoveDeniedCertificate{
			RemoveDeniedCertificate: &metadatav1.RemoveDeniedCertificate{Name: "User:eve"},
		}},
			"certificate allowed again: User:eve"},
	} {
		b := &metadatav1.Batch{Records: []*metadatav1.Record{step.record}}
		after, delta, err := fsm.FoldBatches(img, []*metadatav1.Batch{b}, 0)
		if err != nil {
			t.Fatal(err)
		}
		event := eventOf(img, after, delta, b, Filter{})
		if len(event.GetChanges()) != 1 || event.GetChanges()[0].GetText() != step.want ||
			strings.Contains(event.String(), "SECRET") {
			t.Errorf("%d: %v, want %s", i, event, step.want)
		}
		img = after
	}
}
