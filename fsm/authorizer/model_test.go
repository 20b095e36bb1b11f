package authorizer

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// model applies the rules of the package comment to every ACL in turn.
func model(acls []fsm.ACL, c Client, op Operation, r Resource) (allowed, covered bool) {
	implying := map[Operation][]Operation{Describe: {Read, Write, Delete, Alter}, DescribeConfigs: {AlterConfigs}}[op]
	for _, a := range acls {
		literal := a.PatternType == patternLiteral && (a.ResourceName == r.Name || a.ResourceName == "*")
		prefixed := a.PatternType == patternPrefixed && strings.HasPrefix(r.Name, a.ResourceName)
		if a.ResourceType != int32(r.Type) || !literal && !prefixed {
			continue
		}
		covered = true
		host, err := netip.ParseAddr(a.Host)
		hosts, _ := netip.ParsePrefix(a.Host)
		from := a.Host == "*" || err == nil && host.Unmap() == c.Address.Unmap() || hosts.Contains(c.Address.Unmap())
		if a.Principal != c.Principal && a.Principal != "User:*" || !from {
			continue
		}
		named := Operation(a.Operation) == op || Operation(a.Operation) == All
		if a.Permission == permissionAllow {
			allowed = allowed || named || slices.Contains(implying, Operation(a.Operation))
		} else if named {
			return false, true
		}
	}
	return allowed, covered
}

// The values are few and overlap, so that most ACLs interact. 99 stands for a value of a newer build.
var (
	modelNames   = []string{"*", "a", "ab", "abc", "b", "*a", "abde", "abdf", "aé", "aü"}
	modelClients = []Client{
		{"User:a", netip.MustParseAddr("::ffff:10.0.0.1")}, {"User:a", netip.MustParseAddr("::1")},
		{"User:ab", netip.MustParseAddr("10.0.0.1")}, {"Group:c", netip.Addr{}},
	}
)

func pick[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "value") }

// drawRecords adds and removes ACLs. It reuses ids, also within one batch.
func drawRecords(t *rapid.T, used map[fsm.UUID]bool) (records []*metadatav1.Record) {
	for range rapid.IntRange(1, 10).Draw(t, "records") {
		id := fsm.UUID{9, rapid.ByteMax(20).Draw(t, "id")}
		if used[id] = !used[id]; !used[id] {
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_RemoveAccessControlEntry{
				RemoveAccessControlEntry: &metadatav1.RemoveAccessControlEntry{Id: id.Bytes()},
			}})
			continue
		}
		records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_AccessControlEntry{AccessControlEntry: fsm.ACL{
			ID: id, ResourceType: int32(pick(t, TypeTopic, TypeTopic, TypeGroup, 99)), ResourceName: pick(t, modelNames...),
			PatternType: pick[int32](t, patternLiteral, patternPrefixed, 99), Principal: pick(t, "User:a", "User:*", "User:ab"),
			Host: pick(t, "*", "*", "10.0.0.1", "0:0:0:0:0:0:0:1", "example.com",
				"10.0.0.9/8", "10.0.0.2/31", "11.0.0.0/8", "0.0.0.0/0", "::/0", "::/127", "fd00::/8"),
			Operation: int32(pick(t, Write, All, Read, Describe, AlterConfigs, Alter,
				Delete, Create, 99)), Permission: pick[int32](t, permissionAllow, 2),
		}.Record()}})
	}
	return records
}

func checkAgainstModel(t *rapid.T, x *Index, acls []fsm.ACL) {
	c, anyTopic := pick(t, modelClients...), false
	for _, name := range modelNames {
		for _, r := range []Resource{Topic(name), Topic(name + "z"), Topic("z"), Group(name)} {
			p := x.Permissions(c, r)
			for op := Read; op <= AlterConfigs; op++ {
				allowed, covered := model(acls, c, op, r)
				if p.Allowed().Has(op) != allowed || p.Covered() != covered {
					t.Fatalf("%v %s %s: got %+v, want allowed %t and covered %t with %v", c, op, r, p, allowed, covered, acls)
				}
				anyTopic = anyTopic || allowed && op == Write && r.Type == TypeTopic
			}
		}
	}
	if x.AnyTopic(c).Allowed().Has(Write) != anyTopic {
		t.Fatalf("%v may write to some topic: want %t with %v", c, anyTopic, acls)
	}
}

func contents(x *Index) (list []any) {
	for it := x.writers.Iterator(); !it.Done(); {
		key, p, _ := it.Next()
		list = append(list, key, p)
	}
	return append(list, x.names, x.wildcards)
}

// TestIndexAgreesWithTheModel also checks that an updated index equals a rebuilt one (I11), and that an update leaves
// the previous index unchanged.
func TestIndexAgreesWithTheModel(t *testing.T) {
	id := fsm.UUID{1}
	empty, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: id.String(), Lineage: &metadatav1.LineageID{Number: 1, Uuid: id.Bytes()}, NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		img, x, used := empty, NewIndex(fsm.ACLSet{}), map[fsm.UUID]bool{}
		for range 8 {
			next, delta, err := fsm.FoldBatches(img, []*metadatav1.Batch{{TimeMs: 1, Records: drawRecords(t, used)}}, 1)
			if err != nil {
				t.Fatal(err)
			}
			updated := x.Update(next.ACLSet(), pick(t, delta.Security.ACLs, next.ACLSet().ChangedSince(x.ACLs())))
			checkAgainstModel(t, updated, slices.Collect(next.ACLs()))
			for _, index := range []*Index{x, updated} {
				if got, want := contents(index), contents(NewIndex(index.ACLs())); !reflect.DeepEqual(got, want) {
					t.Fatalf("index %v, rebuilt %v", got, want)
				}
			}
			img, x = next, updated
		}
	})
}
