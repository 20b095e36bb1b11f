package output_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/cli/tooltest"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func TestMain(m *testing.M) {
	if err := tooltest.Isolate(); err != nil {
		panic(err)
	}
	m.Run()
}

// upload reports 4 MiB in 4.4 seconds, with a note in between.
func upload(t *testing.T, w io.Writer) {
	synctest.Test(t, func(*testing.T) {
		p := output.ProgressOf(w)
		defer p.Clear()
		p.Update(output.Task{Name: "node 2", Detail: "no route\x1b[2J"})
		counter := p.Counter("uploading", 4<<20)
		for i := range 4 {
			fmt.Fprint(counter, strings.Repeat("x", 1<<20))
			if i == 1 {
				fmt.Fprintln(p, "warning: a note")
			}
			time.Sleep(1100 * time.Millisecond)
		}
	})
}

func TestProgressRedrawsOnATerminalAndLeavesOnlyTheNotes(t *testing.T) {
	term := tooltest.OpenTerminal(t, 80, 24)
	upload(t, term.File)
	frames, final := term.Close()
	const want = "warning: a note\nnode 2  2s\n    no route\\u001b[2J\nuploading  [###############-----]  75% (3.0 MiB of 4.0 MiB)  2s\n"
	if !slices.Contains(frames, want) || final != "warning: a note\n" {
		t.Errorf("the terminal ends with %q, and showed %q", final, frames)
	}
}

func TestProgressPrintsPlainLinesInAPipe(t *testing.T) {
	var pipe strings.Builder
	upload(t, &pipe)
	t.Setenv("TERM", "dumb")
	term := tooltest.OpenTerminal(t, 80, 24)
	upload(t, term.File)
	const want = `node 2: no route\u001b[2J
uploading: 50% (2.0 MiB of 4.0 MiB)
warning: a note
uploading: 75% (3.0 MiB of 4.0 MiB)
uploading: 100% (4.0 MiB of 4.0 MiB)
`
	if frames, dumb := term.Close(); pipe.String() != want || dumb != want || len(frames) > 0 {
		t.Errorf("got\n%sand on a dumb terminal\n%s", &pipe, dumb)
	}
}

func TestLongTaskDoesNotFloodAPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pipe strings.Builder
		p := output.ProgressOf(&pipe)
		for i := range int64(3600) {
			p.Update(output.Task{Name: "moving", Done: i, Total: 3600, Unit: "partitions"})
			time.Sleep(time.Second)
		}
		if n := strings.Count(pipe.String(), "\n"); n < 60 || n > 120 {
			t.Errorf("an hour took %d lines", n)
		}
	})
}

func TestScreenFitsTheTerminal(t *testing.T) {
	term := tooltest.OpenTerminal(t, 60, 5)
	screen := output.NewScreen(output.Escape(term.File))
	for _, words := range []int{100, 12} {
		if err := screen.Draw(func(w io.Writer) error {
			return output.Print(w, output.Table, nil, output.Fields("a", strings.TrimSpace(strings.Repeat("word ", words))))
		}); err != nil {
			t.Fatal(err)
		}
	}
	line := strings.Repeat(" word", 11) + "\n"
	want := []string{"a " + line + "  " + line + "  " + line + "7 more lines do not fit this terminal\n", "a " + line + "   word\n"}
	if frames, _ := term.Close(); !slices.Equal(frames, want) {
		t.Errorf("got %q, want %q", frames, want)
	}
}
