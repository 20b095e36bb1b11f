package access

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func client(name string) authorizer.Client {
	return authorizer.Client{Principal: "User:" + name, Address: netip.MustParseAddr("10.0.0.1")}
}

// mayWrite allows a user to write to a topic, or to a prefix if the name ends with a dash.
func mayWrite(user, topic string) fsm.ACL {
	a := fsm.ACL{ResourceType: 2, ResourceName: topic, PatternType: 3, Principal: "User:" +
		user, Host: "*", Operation: 4, Permission: 3}
	if strings.HasSuffix(topic, "-") {
		a.PatternType = 4
	}
	return a
}

func imageWith(tb testing.TB, acls ...fsm.ACL) *fsm.Image {
	tb.Helper()
	id := fsm.UUID{1}
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: id.String(), Lineage: &metadatav1.LineageID{Number: 1, Uuid: id.Bytes()}, NextMetadataOffset: 1,
	})
	var records []*metadatav1.Record
	for i, a := range acls {
		binary.BigEndian.PutUint32(a.ID[:], uint32(i+1))
		records = append(records,
			&metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: a.Record()}})
	}
	for batch := range slices.Chunk(records, 5000) {
		if err == nil {
			img, err = fsm.Advance(img, []*metadatav1.Batch{{TimeMs: 1, Records: batch}}, 1)
		}
	}
	if err != nil {
		tb.Fatal(err)
	}
	return img
}

func TestSettingsDecideWhatACLsLeaveOpen(t *testing.T) {
	denyAdmin := mayWrite("admin", "orders")
	denyAdmin.Permission = 2
	img := imageWith(t, mayWrite("alice", "orders"), denyAdmin)
	on, everyone := Settings{Enabled: true, SuperUsers: []string{"User:admin"}}, Settings{Enabled: true, AllowIfNoACL: true}
	for name, c := range map[string]struct {
		settings Settings
		img      *fsm.Image
		user     string
		// want is the result for the topic with ACLs, for a topic without ACLs, and for a producer id.
		want    [3]bool
		denials uint64
	}{
		"an ACL":                            {on, img, "alice", [3]bool{true, false, true}, 1},
		"no ACL":                            {on, img, "bob", [3]bool{}, 2},
		"a super user with a Deny":          {on, img, "admin", [3]bool{true, true, true}, 0},
		"a super user without an image":     {on, nil, "admin", [3]bool{true, true, true}, 0},
		"allow everyone":                    {everyone, img, "bob", [3]bool{false, true, true}, 1},
		"allow everyone without an image":   {everyone, nil, "bob", [3]bool{}, 2},
		"stored ACLs without an authorizer": {Settings{}, img, "alice", [3]bool{}, 2},
		"audit only":                        {Settings{Enabled: true, AuditOnly: true}, img, "bob", [3]bool{true, true, true}, 2},
	} {
		checker := NewChecker(c.settings, hclog.NewNullLogger())
		r := checker.RightsAt(c.img, client(c.user), "Produce")
		got := [3]bool{r.Authorize(authorizer.Write, authorizer.Topic("orders")), r.Authorize(authorizer.Write,
			authorizer.Topic("new")), r.AuthorizeIdempotentWrite()}
		if denials := checker.Denials(authorizer.TypeTopic); got != c.want || denials != c.denials {
			t.Errorf("%s: got %v and %d denials, want %v and %d", name, got, denials, c.want, c.denials)
		}
	}
	if new(Rights).Authorize(authorizer.Describe, authorizer.Cluster()) {
		t.Error("the zero value allows an operation")
	}
}

// After a restore, the ACLs of the snapshot replace all others. A request in progress keeps its view.
func TestSnapshotReplacesTheACLs(t *testing.T) {
	checker := NewChecker(Settings{Enabled: true}, hclog.NewNullLogger())
	checker.Apply(&fsm.Delta{Snapshot: true}, imageWith(t, mayWrite("alice", "orders")))
	before := checker.Rights(client("alice"), "Produce")
	checker.Apply(&fsm.Delta{Snapshot: true}, imageWith(t, mayWrite("bob", "orders")))
	after, orders := checker.Rights(client("alice"), "Produce"), authorizer.Topic("orders")
	if !before.Has(authorizer.Write, orders) || after.Has(authorizer.Write, orders) {
		t.Error("want alice allowed before the snapshot and denied after it")
	}
}

// BenchmarkAuthorize measures what a Produce request for one topic pays with fsm.MaxACLs entries. Consecutive requests
// use distant ACLs, so the CPU's caches help little.
func BenchmarkAuthorize(b *testing.B) {
	for name, acl := range map[string]func(i int) (user, pattern, suffix string){
		"topics": func(i int) (string, string, string) {
			return fmt.Sprint("user", i%1000), fmt.Sprint("team", i%1000, ".topic", i), ""
		},
		"prefixes": func(i int) (string, string, string) {
			return fmt.Sprint("user", i), fmt.Sprint("team", i, strings.Repeat("x", i%50), "-"), "orders"
		},
		"users of one topic": func(i int) (string, string, string) { return fmt.Sprint("user", i), "orders", "" },
	} {
		b.Run(name, func(b *testing.B) {
			acls, clients, topics := make([]fsm.ACL, fsm.MaxACLs), make([]authorizer.Client,
				fsm.MaxACLs), make([]string, fsm.MaxACLs)
			for i := range acls {
				user, pattern, _ := acl(i)
				acls[i] = mayWrite(user, pattern)
				user, pattern, suffix := acl(i * 7919 % fsm.MaxACLs)
				clients[i], topics[i] = client(user), pattern+suffix
			}
			checker := NewChecker(Settings{Enabled: true, SuperUsers: []string{"User:admin"}}, hclog.New(nil))
			img := imageWith(b, acls...)
			begun := time.Now()
			checker.Apply(&fsm.Delta{Snapshot: true}, img)
			indexed := time.Since(begun)
			defer b.ReportMetric(float64(indexed.Milliseconds()), "ms/index")
			runtime.GC()
			b.ReportAllocs()
			for i := 0; b.Loop(); i = (i + 1) % fsm.MaxACLs {
				if r := checker.Rights(clients[i], "Produce"); !r.Authorize(authorizer.Write, authorizer.Topic(topics[i])) {
					b.Fatal("denied")
				}
			}
		})
	}
}
