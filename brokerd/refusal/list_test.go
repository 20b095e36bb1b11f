package refusal

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/internal/loglimit"
)

// expect compares the report with "reason*count", followed by "!" for a problem.
func expect(t *testing.T, l Logger, want string) {
	t.Helper()
	var got []string
	for _, r := range l.List.Report() {
		got = append(got,
			fmt.Sprint(r.GetReason(), "*", r.GetCount(), map[bool]string{true: "!"}[r.GetSevere() && r.GetOngoing()]))
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestANewWarningOrErrorIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Watch(hclog.NewNullLogger())
		derived := Watch(l.Named("task").With("dir", "/a"))
		limited := loglimit.New(derived, time.Hour)
		for range 3 {
			limited.WarnKind("x", "limit")
		}
		derived.Error("task failed")
		derived.Log(hclog.Info, "task done")
		expect(t, l, "task failed*1!, limit: x*3")
		time.Sleep(ongoingFor)
		expect(t, l, "task failed*1, limit: x*3")
		time.Sleep(noteAge)
		expect(t, l, "task failed*1")
		time.Sleep(problemAge)
		expect(t, l, "")
	})
}

func TestARoutineErrorIsReportedOnlyIfItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Watch(hclog.NewNullLogger())
		fail := func(seconds int) {
			for range seconds {
				l.List.Add(Event{Reason: "NOT_COORDINATOR"})
				time.Sleep(time.Second)
			}
		}
		for range 3 {
			fail(10)
			expect(t, l, "")
			time.Sleep(routinePause)
		}
		fail(13)
		expect(t, l, "NOT_COORDINATOR*13")
		time.Sleep(ongoingFor)
		expect(t, l, "")
	})
}

func TestAProblemEndsWithItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, full := Watch(hclog.NewNullLogger()), true
		l.List.Add(Event{Reason: "full", Severe: true, Holds: func() bool { return full }})
		time.Sleep(time.Minute)
		expect(t, l, "full*1!")
		full = false
		expect(t, l, "full*1")
	})
}

func TestAFloodIsBoundedAndPrintable(t *testing.T) {
	l := Watch(hclog.NewNullLogger())
	l.Error("important", "panic", "hunter2", "group", "\x1b[2J\n\xff\u202e`skiff`"+strings.Repeat("é", 1<<15), "limit", 7)
	for i := range 2 * reasonsMax {
		l.Warn(strconv.Itoa(i))
	}
	report := l.List.Report()
	text := report[0].GetExample() + " " + report[1].GetExample() // with the overflow
	if len(report) > reasonsMax || !strings.Contains(text, "limit=7") || strings.Contains(text, "hunter2") ||
		!utf8.ValidString(text) || strings.ContainsAny(text, "\x1b\n\u202e`") {
		t.Errorf("%d reasons, and the first has %q", len(report), text)
	}
}

// A message that was reworded would silently lose its level and its advice.
func TestEveryRuleHasASource(t *testing.T) {
	var sources strings.Builder
	for code := range int16(200) {
		sources.WriteString(strconv.Quote(kerr.TypedErrorForCode(code + 1).Message))
	}
	for _, root := range []string{"..", "../../internal/tlsfiles", "../../quorum/client"} {
		err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" ||
				strings.HasSuffix(path, "_test.go") || path == "../refusal/rules.go" {
				return err
			}
			text, err := os.ReadFile(path)
			if sources.Write(text); strings.Contains(string(text), "hclog.New(") && !strings.Contains(path, "brokerdtest") {
				t.Errorf("%s creates a logger, and its warnings would not reach the list", path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for reason := range rules {
		if !strings.Contains(sources.String(), strconv.Quote(reason)) {
			t.Errorf("no code has the reason %q; update rules.go", reason)
		}
	}
}

func TestAReasonHasTheSubjectOfItsExample(t *testing.T) {
	l := Watch(hclog.NewNullLogger())
	l.Warn("refused", "topic", "orders", "partition", 3, "group", "my group", "fix", "retry")
	r := l.List.Report()[0]
	if r.GetPartition() != "orders-3" || r.GetGroup() != "my group" ||
		r.GetFix() != "retry" || r.GetExample() != `topic=orders partition=3 group="my group"` {
		t.Error(r)
	}
}
