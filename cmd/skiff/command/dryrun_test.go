package command

import (
	"slices"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestDryRunShowsValuesBeforeAndAfter(t *testing.T) {
	view := dryRunViewOf(outcome{dryRun: &controllerv1.Rehearsal{
		Values: []*controllerv1.RehearsedValue{{Name: "retention.ms of topic orders", Before: "1000", After: "2000"}},
	}})
	want := []string{"value", "retention.ms of topic orders", "1000", "2000"}
	if lines := view.table().Lines; !slices.ContainsFunc(lines, func(line []string) bool { return slices.Equal(line, want) }) {
		t.Errorf("%q is not in %q", want, lines)
	}
}
