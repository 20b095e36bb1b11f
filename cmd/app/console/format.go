package console

import (
	"fmt"
	"html/template"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const day = 24 * time.Hour

// formats returns the functions of templates that do not depend on the request.
func formats() template.FuncMap {
	return template.FuncMap{
		"num": num, "bytes": byteSize, "duration": human.Duration,
		"plural": plural, "percent": percent, "when": when, "ago": ago,
		"sentence": sentence, "prose": prose, "shell": shell, "dict": dict, "with_query": withQuery, "failure": failureOf,
		"effect": effect, "beside": beside, "headline": headline, "command_for": advice.Command,
	}
}

// integer converts a number of any type, or a pointer to one. Anything else is 0.
func integer(number any) int64 {
	switch v := reflect.Indirect(reflect.ValueOf(number)); {
	case v.CanInt():
		return v.Int()
	case v.CanUint():
		return int64(v.Uint())
	case v.CanFloat():
		return int64(math.Round(v.Float()))
	}
	return 0
}

// num formats a number as 12,345.
func num(number any) string { return human.Number(integer(number)) }

// plural formats a count with its noun.
func plural(count any, noun string) string { return human.Count(integer(count), noun) }

// byteSize formats a number of bytes as 1.5 KiB.
func byteSize(number any) string { return human.Bytes(integer(number)) }

// percent formats a share as a length in SVG, from 0% to 100%.
func percent(value, total any) string {
	share := float64(integer(value)) / float64(max(1, integer(total)))
	return strconv.FormatFloat(100*max(0, min(1, share)), 'f', 2, 64) + "%"
}

// timeOf converts a time, Unix milliseconds or RFC 3339 text. It returns the zero time for anything else.
func timeOf(value any) time.Time {
	switch v := value.(type) {
	case time.Time:
		return v.UTC()
	case string:
		t, _ := time.Parse(time.RFC3339Nano, v)
		return t.UTC()
	}
	if ms := integer(value); ms > 0 {
		return time.UnixMilli(ms).UTC()
	}
	return time.Time{}
}

// clock formats a time in UTC, without the date if it is today.
func clock(t time.Time) string {
	if t.Truncate(day).Equal(time.Now().Truncate(day)) {
		return t.UTC().Format(time.TimeOnly)
	}
	return t.UTC().Format(time.DateTime)
}

// when returns a time element.
func when(value any) template.HTML {
	t := timeOf(value)
	if t.IsZero() {
		return "unknown"
	}
	return template.HTML(`<time datetime="` + human.Time(t) + `">` + clock(t) + ` <small>UTC</small></time>`)
}

func ago(value any) string {
	t := timeOf(value)
	switch d := time.Since(t); {
	case t.IsZero():
		return "unknown"
	case d <= -time.Second:
		return "in " + human.Duration(-d)
	case d < time.Second:
		return "just now"
	default:
		return human.Duration(d) + " ago"
	}
}

// prose escapes a message, and shows what it has in backticks as code.
func prose(text string) template.HTML {
	var out strings.Builder
	pieces := strings.Split(text, "`")
	for i, piece := range pieces {
		switch piece = template.HTMLEscapeString(piece); {
		case i%2 == 0:
			out.WriteString(piece)
		case i == len(pieces)-1:
			out.WriteString("`" + piece)
		default:
			out.WriteString("<code>" + piece + "</code>")
		}
	}
	return template.HTML(out.String())
}

// sentence is like prose, with a capital letter and a full stop.
func sentence(text string) template.HTML { return prose(human.Sentences(text)) }

// shell quotes an argument of a command line.
func shell(argument string) string { return advice.ShellQuote(argument) }

// dict builds the argument of a template from names and values.
func dict(pairs ...any) map[string]any {
	m := map[string]any{}
	for i := 0; i+1 < len(pairs); i += 2 {
		m[fmt.Sprint(pairs[i])] = pairs[i+1]
	}
	return m
}
