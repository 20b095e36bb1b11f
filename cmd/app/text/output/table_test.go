package output

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func expectTable(t *testing.T, format Format, table Rows, want string) {
	t.Helper()
	var out strings.Builder
	if err := Print(&out, format, nil, table); err != nil || out.String() != want {
		t.Errorf("-o %s: %v, got\n%swant\n%s", format, err, &out, want)
	}
}

func TestOnlyWideShowsWideColumns(t *testing.T) {
	t.Setenv("COLUMNS", "")
	table := Rows{Head: []string{"name", "id", "state", "epoch"}, Wide: []string{"id", "epoch"}}
	table.Add("orders", "x1", "up", 7)
	table.Note("a note that widens nothing")
	table.Add("gone", "cannot be read")
	expectTable(t, Table, table, "NAME    STATE\norders  up\n    a note that widens nothing\ngone    cannot be read\n")
	expectTable(t, Wide, table,
		"NAME    ID  STATE  EPOCH\norders  x1  up     7\n    a note that widens nothing\ngone    cannot be read\n")
}

func TestRareValuesStandBelowTheirRow(t *testing.T) {
	t.Setenv("COLUMNS", "")
	table := Rows{Head: []string{"id", "trouble", "state"}, Below: []string{"trouble"}}
	table.Add(1, "", "up")
	table.Add(2, "no route", "down")
	expectTable(t, Table, table, "ID  STATE\n1   up\n2   down\n    trouble: no route\n")
	expectTable(t, Wide, table, "ID  TROUBLE   STATE\n1   -         up\n2   no route  down\n")
}

func TestColumnSpillsOnlyIfTheTableIsTooWide(t *testing.T) {
	table := Rows{Head: []string{"id", "host", "size"}, Spill: []string{"host"}}
	table.Add(1, "kafka-2.example", "1.5 GiB")
	t.Setenv("COLUMNS", "28")
	expectTable(t, Table, table, "ID  HOST             SIZE\n1   kafka-2.example  1.5 GiB\n")
	t.Setenv("COLUMNS", "27")
	expectTable(t, Table, table, "ID  SIZE\n1   1.5 GiB\n    host: kafka-2.example\n")
}

func TestOnlyProseWraps(t *testing.T) {
	t.Setenv("COLUMNS", "60")
	const advice = "start the broker, or replace it with `skiff reassign plan --exclude-broker 2 --topic orders` and wait"
	expectTable(t, Table, Fields("next", advice), `next  start the broker, or replace it with
     `+"`skiff reassign plan --exclude-broker 2 --topic orders`"+`
      and wait
`)
	expectTable(t, Wide, Fields("next", advice), "next  "+advice+"\n")

	const host = "kafka-2.kafka.prod.svc.cluster.local:9092"
	expectTable(t, Table, Fields(host, "connection refused for 3 minutes", host, "no route"),
		host+"\n    connection refused for 3 minutes\n"+host+"  no route\n")
	expectTable(t, Table, Fields(host, host), host+"  "+host+"\n")
}

func TestWrappedTextFitsAndKeepsEveryWord(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(40, 120).Draw(t, "width")
		prefix := strings.Repeat("p", rapid.IntRange(0, width-2).Draw(t, "prefix")) + "  "
		words := rapid.SliceOfN(rapid.StringMatching("[a-zé]{1,38}|`[a-z]{1,15} [a-z]{1,15}`"), valueMax, 40).Draw(t, "words")
		text := wrap(prefix, strings.Join(words, " "), width)
		if !slices.Equal(strings.Fields(text), strings.Fields(prefix+strings.Join(words, " "))) {
			t.Fatalf("the words have changed:\n%s", text)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if length(line) > width || strings.Count(line, "`")%2 != 0 {
				t.Fatalf("the line %q is too long, or breaks a command", line)
			}
		}
	})
}
