package security

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
)

func TestACLFlagsOfKafkaAreExpanded(t *testing.T) {
	for line, want := range map[string]string{
		"--allow-principal User:a --consumer --topic t --group g":                                     "allow User:a from * to describe topic literal t; allow User:a from * to read topic literal t; allow User:a from * to read group literal g",
		"--allow-principal User:a --producer --idempotent --topic t --resource-pattern-type PREFIXED": "to write topic prefixed t; allow User:a from * to idempotent-write cluster literal",
		"--deny-principal User:CN=a,O=b --deny-host ::1 --cluster --operation DescribeConfigs":        "deny User:CN=a,O=b from ::1 to describe-configs cluster",
		"--allow-principal User:a --group g --operation ALTER_CONFIGS":                                "to alter-configs group",
		"--allow-principal User:a --topic t":                                                          "needs a principal, an operation and a resource",
		"--allow-principal User:a --deny-host ::1 --topic t --operation read":                         "--deny-host needs --deny-principal",
		"--allow-principal User:a --consumer --topic t":                                               "--consumer needs --topic and --group",
		"--allow-principal User:a --producer --topic t --group g":                                     "--producer applies only to",
	} {
		var flags kafkaACLFlags
		cmd := &cobra.Command{}
		flags.add(cmd.Flags())
		if err := cmd.ParseFlags(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
		entries, err := expandACLs(&flags, aclFlags{}, (*aclFlags).entries)
		got := fmt.Sprint(err)
		for _, e := range entries {
			got += "; " + aclText(e)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// The values listed in the help are exactly the values that are accepted.
func TestACLHelpListsAllValues(t *testing.T) {
	for enumeration, list := range aclWords {
		words := strings.Split(list, ", ")
		known := map[int32]bool{}
		for _, word := range words {
			n, ok := fsm.ACLNumber(enumeration, word)
			if !ok || known[n] {
				t.Errorf("%q is an invalid or duplicate %s", word, enumeration)
			}
			known[n] = true
		}
		for n := int32(3); known[n] || n <= int32(len(words)); n++ {
			if !known[n] {
				t.Errorf("%s %d is not in the list", enumeration, n)
			}
		}
	}
}

// Each operation gets its own entry. The cluster resource needs no name, and omitted filter flags match everything.
func TestEntriesAreReadFromFlags(t *testing.T) {
	a := aclFlags{resource: "cluster", principal: "User:a", operations: []string{"create", "alter"}, permission: "deny"}
	entries, err := a.entries()
	if err != nil || len(entries) != 2 ||
		aclText(entries[1]) != "deny User:a from * to alter cluster literal kafka-cluster" {
		t.Errorf("%v %v", entries, err)
	}
	filters, err := (&aclFlags{name: "x", pattern: "match"}).filters()
	if err != nil || len(filters) != 1 || filters[0].GetResourceType() != 1 ||
		filters[0].GetPatternType() != 2 || filters[0].GetOperation() != 1 || filters[0].Principal != nil {
		t.Errorf("%v %v", filters, err)
	}
}
