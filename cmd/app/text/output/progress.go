package output

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	// redrawInterval is the time between two frames on a terminal. A task that ends sooner is never drawn.
	redrawInterval = 200 * time.Millisecond
	// In a pipe, the time between two lines of a task is a tenth of its age, within these limits. A move that takes
	// hours then does not flood a log.
	lineIntervalMin, lineIntervalMax = time.Second, time.Minute
	barColumns                       = 20
)

// UnitBytes is the [Task.Unit] of a size.
const UnitBytes = "bytes"

// Task is the state of one piece of work.
type Task struct {
	// Name says what the command does, such as "uploading to node 101". It identifies the task.
	Name string
	// Done and Total count in Unit, such as "nodes". Total is 0 if it is unknown. Without a Unit, no amount is shown.
	Done, Total int64
	Unit        string
	// Detail says what the task is waiting for. It may be empty.
	Detail string
}

// amount returns for example "41% (12.0 MiB of 29.2 MiB)".
func (t Task) amount() string {
	done, total := fmt.Sprint(t.Done), fmt.Sprint(t.Total, " ", t.Unit)
	switch {
	case t.Unit == "":
		return ""
	case t.Unit == UnitBytes:
		done, total = human.Bytes(t.Done), human.Bytes(t.Total)
	case t.Total <= 0:
		done += " " + t.Unit
	}
	if t.Total <= 0 {
		return done
	}
	return fmt.Sprintf("%d%% (%s of %s)", t.share(100), done, total)
}

// share returns the completed part of whole. It rounds down, so that only a complete task shows 100%.
func (t Task) share(whole int64) int64 { return min(max(t.Done, 0), t.Total) * whole / t.Total }

// runningTask is a task with the times of its start and of its last line in a pipe.
type runningTask struct {
	Task
	start, printed time.Time
}

// Progress is the standard error of a command. On a terminal it shows the running tasks below all other text, and
// redraws them in place. In a pipe it prints a plain line when a task has a new detail, and its amount from time to
// time. It escapes control characters, and is safe for concurrent use.
// It ignores write errors, as a command does for its notes.
type Progress struct {
	w        io.Writer
	terminal bool

	// mu guards the following, and orders the writes to w.
	mu     sync.Mutex
	tasks  []runningTask
	screen *Screen
	// redraw is not nil while a terminal has tasks.
	redraw *time.Timer
}

// ProgressOf returns w if it is a Progress, and otherwise a new one that writes to w.
func ProgressOf(w io.Writer) *Progress {
	if p, ok := w.(*Progress); ok {
		return p
	}
	_, terminal := Terminal(w)
	return &Progress{w: Escape(w), terminal: terminal, screen: NewScreen(w)}
}

// Write prints text above the tasks. While a task is running, the text must consist of whole lines.
func (p *Progress) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.screen.Clear(); err != nil {
		return 0, err
	}
	return p.w.Write(text)
}

// Update starts a task, or replaces the state of the task with that name. The caller must call [Progress.Clear] later.
func (p *Progress) Update(t Task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	i := slices.IndexFunc(p.tasks, func(r runningTask) bool { return r.Name == t.Name })
	if i < 0 {
		i, p.tasks = len(p.tasks), append(p.tasks, runningTask{start: now, printed: now})
	}
	r := &p.tasks[i]
	newDetail := t.Detail != r.Detail && t.Detail != ""
	due := t.Unit != "" && now.Sub(r.printed) >= min(max(now.Sub(r.start)/10, lineIntervalMin), lineIntervalMax)
	r.Task = t
	switch {
	case p.terminal && p.redraw == nil:
		p.redraw = time.AfterFunc(redrawInterval, p.draw)
	case !p.terminal && (newDetail || due):
		r.printed = now
		parts := slices.DeleteFunc([]string{t.amount(), t.Detail}, func(s string) bool { return s == "" })
		fmt.Fprintln(p.w, human.Printable(t.Name+": "+strings.Join(parts, "; ")))
	}
}

// Clear ends all tasks, and erases them from a terminal. It must precede the result, which may go to the same terminal.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.redraw != nil {
		p.redraw.Stop()
	}
	p.tasks, p.redraw = nil, nil
	_ = p.screen.Clear()
}

func (p *Progress) draw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.redraw == nil { // Clear was faster
		return
	}
	var table Rows
	for _, t := range p.tasks {
		line := t.Name
		if t.Total > 0 {
			filled := int(t.share(barColumns))
			line += "  [" + strings.Repeat("#", filled) + strings.Repeat("-", barColumns-filled) + "]"
		}
		if t.Unit != "" {
			line += "  " + t.amount()
		}
		table.Add(line + "  " + human.Duration(time.Since(t.start).Truncate(time.Second)))
		table.Note(t.Detail)
	}
	_ = p.screen.Draw(func(w io.Writer) error { return Print(w, Table, nil, table) })
	p.redraw.Reset(redrawInterval)
}

// Counter returns a writer that adds the bytes it receives to a task. total is 0 if it is unknown.
func (p *Progress) Counter(name string, total int64) io.Writer {
	return &counter{p, Task{Name: name, Total: total, Unit: UnitBytes}}
}

type counter struct {
	progress *Progress
	task     Task
}

func (c *counter) Write(b []byte) (int, error) {
	c.task.Done += int64(len(b))
	c.progress.Update(c.task)
	return len(b), nil
}
