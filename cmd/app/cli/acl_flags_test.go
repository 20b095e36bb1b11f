package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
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
