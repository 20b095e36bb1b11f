package console

import (
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// This file has the data of the templates in templates/parts.html.

// tone says how much attention something needs. It is also a CSS class.
type tone string

const (
	toneOK   tone = "ok"
	toneWarn tone = "warn"
	toneBad  tone = "bad"
)

func toneOf(level finding.Level) tone {
	return map[finding.Level]tone{finding.LevelOK: toneOK, finding.LevelNote: toneWarn, finding.LevelWarning: toneWarn, finding.LevelFailure: toneBad}[level]
}

// effect returns what a decision did. If the query has selected one partition, that says more than the sum of all.
func effect(e past.Event) string {
	text := e.Effect
	lines := e.Detail.GetChanges()
	if len(lines) == 1 && e.Detail.GetChangesLeftOut() == 0 && lines[0].GetKind() == "partition" {
		text = lines[0].GetText()
	}
	return strings.ReplaceAll(text, " -> ", " → ")
}

// verdict is the sentence at the top of a page.
type verdict struct {
	Tone     tone        `json:"tone"`
	Headline string      `json:"headline"`
	Detail   string      `json:"detail,omitempty"`
	Command  advice.Args `json:"command,omitempty"`
	// Finding is the source of the cause and the next step. It may be nil.
	Finding *finding.Finding `json:"finding,omitempty"`
}

// command is a command line with its purpose.
type command struct {
	Label string `json:"label"`
	Line  any    `json:"line"` // as for commandWords
}

// commandWords returns a command for the console's cluster, in the pieces between which a line may break.
// line is an [advice.Args], or a string whose arguments have no spaces: constants, numbers and the names of topics.
func (c *Console) commandWords(line any) []string {
	words := strings.Fields(fmt.Sprint(line))
	if args, ok := line.(advice.Args); ok {
		words = args.Quoted()
	}
	if c.cfg.Aim != nil {
		return c.cfg.Aim(words)
	}
	return words
}

// beside returns the detail of a verdict for a place beside its command, so that the page has the command only once.
func beside(detail, line string) string {
	if quoted := "`" + line + "`"; strings.Count(detail, "`") == 2 {
		return strings.Replace(detail, quoted, "this command", 1)
	}
	return detail
}

// headline returns a headline in bold. A long cause of doctor is bold only up to its colon.
func headline(text string) template.HTML {
	if first, rest, found := strings.Cut(text, ": "); found && len(text) > headlineMax && !strings.Contains(first, "`") {
		return "<strong>" + prose(first+":") + "</strong> " + prose(rest)
	}
	return "<strong>" + prose(text) + "</strong>"
}

// headlineMax is about one line of a verdict.
const headlineMax = 100

// pager describes one page of a list.
type pager struct {
	// From and To are the numbers of the first and the last row, counted from 1.
	From  int `json:"from"`
	To    int `json:"to"`
	Total int `json:"total"`
	// Previous and Next are addresses, or empty at the ends of the list.
	Previous string `json:"previous,omitempty"`
	Next     string `json:"next,omitempty"`
}

// paginate returns the rows that ?page= selects. A page beyond the end is the last one, because lists shrink.
func paginate[T any](r *request, list []T, size int) ([]T, pager) {
	return paginateBy(r, "page", list, size)
}

// paginateBy is like paginate, with another parameter.
func paginateBy[T any](r *request, parameter string, list []T, size int) ([]T, pager) {
	number, _ := strconv.Atoi(r.query.Get(parameter)) // anything else is the first page
	number = max(1, min(number, (len(list)+size-1)/size))
	from, to := (number-1)*size, min(number*size, len(list))
	p := pager{From: min(from+1, to), To: to, Total: len(list)}
	if from > 0 {
		p.Previous = r.with(parameter, number-1)
	}
	if to < len(list) {
		p.Next = r.with(parameter, number+1)
	}
	return list[from:to:to], p
}

// chart is a set of lines over time.
type chart struct {
	ID    string `json:"-"`
	Title string `json:"title"`
	// Unit is "", "bytes", "bytes/s", "/s" or "s".
	Unit string `json:"unit"`
	// Times are Unix times in seconds.
	Times  []int64  `json:"times"`
	Series []series `json:"series"`
}

// series is one line of a chart. NaN is a gap.
type series struct {
	Label  string
	Values []float64
}

// MarshalJSON writes gaps as null, because JSON has no NaN.
func (s series) MarshalJSON() ([]byte, error) {
	values := make([]*float64, len(s.Values))
	for i, v := range s.Values {
		if !math.IsNaN(v) && !math.IsInf(v, 0) {
			values[i] = &s.Values[i]
		}
	}
	return json.Marshal(map[string]any{"label": s.Label, "values": values})
}

// Encoded returns the chart for console.js.
func (c chart) Encoded() (string, error) {
	data, err := json.Marshal(c)
	return string(data), err
}
