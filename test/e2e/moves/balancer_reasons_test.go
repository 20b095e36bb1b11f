package moves

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/test/harness"
)

// checkMoves checks that no move was undone, and that the history has a reason for each. At least one must have the
// given code. The console and `skiff explain` must show that one.
func (b *balanced) checkMoves(t *testing.T, code string) {
	moves := b.seen.moves()
	if err := CheckNotUndone(moves); err != nil {
		t.Error(err)
	}
	var lines []Line
	b.decode(t, &lines, "history", "--newest", "10000",
		"--until", fmt.Sprint(b.seen.image.Load().AppliedOffset()), "--timeout", "50s")
	codes := map[string]int{}
	for _, m := range moves {
		line, ok := lineOf(lines, m)
		if !ok || !strings.HasPrefix(line.ReasonCode, "balance_") || line.Reason == "" {
			t.Errorf("the history has no reason of the balancer for %+v: %+v", m, line)
		}
		if codes[line.ReasonCode]++; line.ReasonCode == code && codes[code] == 1 {
			b.checkExplained(t, m, line.Reason)
		}
	}
	if codes[code] == 0 {
		t.Errorf("no move has the reason %s", code)
	}
	b.report.note("%d moves: %v", len(moves), codes)
}

// lineOf returns the partition's last change up to the start of the move.
func lineOf(lines []Line, m Move) (Line, bool) {
	for _, l := range slices.Backward(lines) {
		if l.Kind == "partition" && l.Subject == nameOf(m.Topic, m.Partition) && l.MetadataOffset <= m.Offset {
			return l, true
		}
	}
	return Line{}, false
}

func (b *balanced) checkExplained(t *testing.T, m Move, reason string) {
	// Ignore the exit code, which only says whether the partition was healthy.
	output, _ := b.Skiff("explain", nameOf(m.Topic, m.Partition), "--as-of", fmt.Sprint(m.Offset), "-o", "json")
	var list []explain.Explanation
	if unmarshal(t, output, &list); len(list) != 1 || !contains(list[0].Because, reason) {
		t.Errorf("skiff explain lacks %q:\n%s", reason, output)
	}
	b.report.note("%s moved because %s", nameOf(m.Topic, m.Partition), reason)
	if b.Console() != "" {
		b.awaitPage(t, "/changes?q="+nameOf(m.Topic, m.Partition), reason)
	}
}

// checkPlan checks that a dry run gives a reason for each move.
func checkPlan(t *testing.T, plan inspect.BalancePlan) {
	if len(plan.Moves) == 0 || len(plan.Moves) != int(plan.NumMoves) || plan.Bytes == 0 {
		t.Errorf("want a plan that lists its moves and bytes, got %+v", plan)
	}
	for _, m := range plan.Moves {
		if m.Reason == "" {
			t.Errorf("%+v has no reason", m)
		}
	}
}

// awaitPage waits until a page of the console has a text.
func (b *balanced) awaitPage(t *testing.T, path, text string) {
	harness.Eventually(t, patience, "the console shows "+text, func() error {
		response, err := http.Get(b.Console() + path)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		if err == nil && !strings.Contains(html.UnescapeString(string(page)), text) {
			err = fmt.Errorf("%s is:\n%s", path, page)
		}
		return err
	})
}
