package cli

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// These tests find every table in the source, fill it with the values of a production cluster, and check its width.
// That also covers the commands that need a disaster to print anything.

const (
	sampleTopic = "payments.eu-west-1.settlement-events.v2"
	sampleID    = "qb1QccVgRX2I_w1xYYPIVw"
	sampleProse = "a sentence that is much longer than the room which is left for it at the end of any row of any table"
)

// sampleColumns lists the columns that show each value. A column is NAME, or FILE:NAME if the name means something else
// in that file.
var sampleColumns = map[string]string{
	sampleTopic:            "topic, name, deleted, group",
	sampleTopic + "-127":   "topic:partition, quorum_awaiting:partition, txn:first",
	"topic " + sampleTopic: "object",
	sampleID:               "cluster id, directory, token:id, topic:id, topic_undelete:id",
	"12/" + sampleID:       "lineage, snapshot, restored",
	sampleProse:            "item, entry, change, clients, source, topics, assignment, coordinator has, txn:partitions, quorum_awaiting:leader",
	"quorum-2.quorum.production.svc.cluster.local:9093":                        "address, previous address, first address",
	"/var/lib/skiff/archive/metadata-0000000001-00000000000000012345.snapshot": "file",
	"key-sha256:" + strings.Repeat("f", 64):                                    "pki_deny:name",
	"User:CN=payments-service,OU=platform,O=Acme":                              "owner, user",
	"skiff://production/controller/101":                                        "identity",
	"payments-service":                                                         "pki:name, profile",
	"settlement-processor-eu-west-1-12":                                        "transactional id",
	"consumer-settlement-1-1f0e6c2a":                                           "member",
	"log.message.timestamp.before.max.ms":                                      "key, feature",
	"transaction.state.log.replication.factor":                                 "config:key",
	"9223372036854775807":                                                      "value",
	"2026-12-26T18:25:07.696Z":                                                 "time, last time",
	"2026-12-26T18:25:07Z":                                                     "since, expires, started",
	"leaderless partitions":                                                    "what, kind, snapshot_restore:",
	"PreparingRebalance":                                                       "group:state",
	"CompleteCommit":                                                           "txn:state",
	"shutting down":                                                            "broker:state, broker_wait:state, snapshot_inspect:state, ready:state",
	"unreachable":                                                              "state",
	"10.244.113.27":                                                            "host",
	"SCRAM-SHA-512":                                                            "mechanism",
	"eu-west-1a":                                                               "rack",
	"23h59m59s":                                                                "time left",
	"127.0.0.1:29093":                                                          "ready:address, admin",
	"101,102,103":                                                              "voters, healthy, prepared nodes",
	"11,12,13":                                                                 "from, to, topic:replicas, quorum_awaiting:replicas, isr, reassign_plan:copied",
	"1fa2dea044c6":                                                             "digest",
	"35184372088831":                                                           "metadata offset, offset, broker epoch",
	"4294968296":                                                               "producer id, bytes, records, start, end, committed, before, after, start offset, first offset, last offset, end offset, equal records, not compared, start before, start after, deleted offsets",
	"1023.9 GiB":                                                               "size, of",
	"1023.9 GiB (45%)":                                                         "free",
	"consumer":                                                                 "type, role, action, when, hold, quorum_awaiting:state, timeout, lag time, lag, pid",
	"false":                                                                    "active, changed, current, done, fenced, ok, removed, heard, share, adding, removing, missing",
	"1200": "id, node, on node, quorum node, broker, coordinator, leader, partition, partitions, replicas, replication, replication factor, rf, " +
		"led, out of isr, leaderless, under-replicated, members, behind, level, min supported, max supported, iterations, held, awaiting, " +
		"elected without all reports, may fail, restarts, differences, copied, ready:name",
	"a": "snapshot_diff:",

	"12000 -> 12000": "reassign_plan:replicas, reassign_plan:leaders, reassign_plan:disk",
	"broker 11 has 120 replicas of " + sampleTopic + " and broker 12 has 0": "reassign_plan:reason",
}

// sample returns the value for a column, or "".
func sample(file, column string) string {
	find := func(name string) string {
		for value, columns := range sampleColumns {
			if slices.Contains(strings.Split(columns, ", "), name) {
				return value
			}
		}
		return ""
	}
	return cmp.Or(find(file+":"+column), find(column))
}

// tablesIn returns the output.Rows literals of a file, without their lines.
func tablesIn(t *testing.T, path string, source any) (tables []output.Rows) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(file) {
		literal, ok := node.(*ast.CompositeLit)
		if !ok || fmt.Sprint(literal.Type) != "&{output Rows}" {
			continue
		}
		fields := map[string][]string{}
		for _, element := range literal.Elts {
			field := element.(*ast.KeyValueExpr)
			for leaf := range ast.Preorder(field.Value) {
				if list, ok := leaf.(*ast.CompositeLit); ok {
					fields[fmt.Sprint(field.Key)] = names(list)
				}
			}
		}
		tables = append(tables,
			output.Rows{Head: fields["Head"], Wide: fields["Wide"], Below: fields["Below"], Spill: fields["Spill"]})
	}
	return tables
}

// names returns the strings of a list. A variable stands for itself.
func names(list *ast.CompositeLit) (found []string) {
	for _, element := range list.Elts {
		name := fmt.Sprint(element)
		if text, ok := element.(*ast.BasicLit); ok {
			name, _ = strconv.Unquote(text.Value) // the parser has checked it
		}
		found = append(found, name)
	}
	return found
}

// checkTable returns an error if the default form of a table does not fit with the sample values.
func checkTable(file string, table output.Rows) error {
	hidden, named := slices.Concat(table.Wide, table.Below), slices.Concat(table.Wide, table.Below, table.Spill)
	if i := slices.IndexFunc(named, func(name string) bool { return !slices.Contains(table.Head, name) }); i >= 0 {
		return fmt.Errorf("%q is not in Head", named[i])
	}
	row := make([]any, len(table.Head))
	for i, name := range table.Head {
		if row[i] = sample(file, name); row[i] == "" && !slices.Contains(hidden, name) {
			return fmt.Errorf("add the column %q to sampleColumns, with a value that is long in production", name)
		}
	}
	table.Add(row...)
	var text strings.Builder
	if err := output.Print(&text, output.Table, nil, table); err != nil {
		return err
	}
	return checkWidth(text.String())
}

// checkWidth returns an error if a line is too long. Paths of the test itself do not count.
func checkWidth(text string) error {
	for line := range strings.SplitSeq(text, "\n") {
		if n := utf8.RuneCountInString(line); n > output.Columns && !strings.Contains(line, os.TempDir()) {
			return fmt.Errorf("a line has %d columns, want at most %d; move a column to Wide, Below or Spill:\n%s",
				n, output.Columns, text)
		}
	}
	return nil
}

// expectNarrow checks the standard output of a command line, if it is a default table. Both test helpers call it, so
// that tables without a head are checked too.
func expectNarrow(t *testing.T, cmd string, args []string, stdout string) {
	t.Helper()
	notTable := func(arg string) bool {
		return slices.Contains([]string{"-o", "--output", "consume", "dump", "--help"}, arg)
	}
	err := checkWidth(stdout)
	if err != nil && !notTable(cmd) && !slices.ContainsFunc(args, notTable) && !strings.Contains(stdout, "Usage:") {
		t.Errorf("%s %q: %v", cmd, args, err)
	}
}

func TestEveryTableFitsWithTheValuesOfProduction(t *testing.T) {
	checked := 0
	for _, path := range append(commandSources(t), "../node/localcluster/ready.go") {
		for _, table := range tablesIn(t, path, nil) {
			if len(table.Head) > 0 {
				checked++
			}
			if err := checkTable(strings.TrimSuffix(filepath.Base(path), ".go"), table); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
	if checked < 50 {
		t.Errorf("only %d tables were found", checked)
	}
}

func TestTableCheckFindsPlantedFaults(t *testing.T) {
	for want, fields := range map[string]string{
		"a line has 120 columns":   `Head: []string{"topic", "address", "time", "id"}`,
		`add the column "novelty"`: `Head: []string{"topic", "novelty"}`,
		`"adress" is not in Head`:  `Head: []string{"address"}, Wide: []string{"adress"}`,
		"<nil>":                    `Head: []string{"topic", "address", "time", "id"}, Below: []string{"address"}`,
	} {
		tables := tablesIn(t, "planted.go", "package p; var _ = output.Rows{"+fields+"}")
		if err := checkTable("planted", tables[0]); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}
