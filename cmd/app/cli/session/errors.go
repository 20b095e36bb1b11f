package session

import (
	"fmt"
	"io"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// The limits of an error that lists failed items.
const causesMax, itemsPerCauseMax = 5, 3

// FailedItems groups failed items by their error. The zero value is empty.
type FailedItems struct {
	causes []string // in the order of their first item
	items  map[string][]string
}

// Add records that an item has failed.
func (b *FailedItems) Add(item, cause string) {
	if b.items == nil {
		b.items = map[string][]string{}
	}
	if b.items[cause] == nil {
		b.causes = append(b.causes, cause)
	}
	b.items[cause] = append(b.items[cause], item)
}

func (b *FailedItems) isEmpty() bool { return len(b.causes) == 0 }

// Lines returns one line for each cause, with all its items.
func (b *FailedItems) Lines() (lines []string) {
	for _, cause := range b.causes {
		lines = append(lines, strings.Join(b.items[cause], ", ")+": "+cause)
	}
	return lines
}

// Text returns for example "a-0, a-3, a-6 and 20 more: broker 1 is down; b-0: no such topic".
func (b *FailedItems) Text() string {
	var parts []string
	others := 0
	for i, cause := range b.causes {
		items := b.items[cause]
		if i >= causesMax {
			others += len(items)
			continue
		}
		names := strings.Join(items[:min(len(items), itemsPerCauseMax)], ", ")
		if more := len(items) - itemsPerCauseMax; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, names+": "+cause)
	}
	if others > 0 {
		parts = append(parts, fmt.Sprintf("%d more failed for other reasons", others))
	}
	return strings.Join(parts, "; ")
}

// Failures collects per-item errors of a command that continues with the other items.
type Failures struct {
	failed FailedItems
	Fix    string // next step for the first error that has one
}

// Add records that an item has failed.
func (f *Failures) Add(item string, err error, message string) {
	if f.Fix == "" {
		f.Fix = advice.ForError(err)
	}
	f.failed.Add(item, advice.KafkaMessage(err, message))
}

// Report prints the successful items, and returns an error that lists the failed ones.
func (f *Failures) Report(w io.Writer, format output.Format, value any, table output.Rows) error {
	if len(table.Lines) > 0 || f.failed.isEmpty() {
		if err := output.Print(w, format, value, table); err != nil {
			return err
		}
	}
	return f.Err()
}

// Err returns an error that lists the failed items, or nil.
func (f *Failures) Err() error {
	if f.failed.isEmpty() {
		return nil
	}
	return exit.Failed(f.Fix, "%s", f.failed.Text())
}
