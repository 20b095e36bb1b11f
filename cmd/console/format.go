package console

import (
	"fmt"
	"html/template"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

const day = 24 * time.Hour

// formats returns the functions of templates that do not depend on the request.
func formats() template.FuncMap {
	return template.FuncMap{
		"num": num, "bytes": byteSize, "duration": duration, "plural": plural, "percent": percent, "when": when, "ago": ago,
		"sentence": sentence, "prose": prose, "shell": shell, "dict": dict, "with_query": withQuery, "failure": failureOf,
		"effect": effect, "words": func(line string) []string { return strings.Split(line, " ") },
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
func num(number any) string {
	text := strconv.FormatInt(integer(number), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// byteSize formats a number of bytes as 1.5 KiB.
func byteSize(number any) string { return output.Bytes(integer(number)) }

// duration formats a duration with its two largest units, as 3m 20s.
func duration(d time.Duration) string {
	units := []struct {
		size time.Duration
		name string
	}{{day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}}
	for i, u := range units {
		if d < u.size {
			continue
		}
		if i+1 == len(units) || d%u.size < units[i+1].size {
			return fmt.Sprintf("%d%s", d/u.size, u.name)
		}
		return fmt.Sprintf("%d%s %d%s", d/u.size, u.name, d%u.size/units[i+1].size, units[i+1].name)
	}
	if d < time.Millisecond {
		return "0s"
	}
	return fmt.Sprintf("%dms", d.Milliseconds())
}

// plural formats a count with its noun, which must form its plural with s.
func plural(count any, noun string) string {
	if integer(count) != 1 {
		noun += "s"
	}
	return num(count) + " " + noun
}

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
	return template.HTML(`<time datetime="` + t.Format("2006-01-02T15:04:05.000Z") + `">` + clock(t) + ` <small>UTC</small></time>`)
}

func ago(value any) string {
	t := timeOf(value)
	switch d := time.Since(t); {
	case t.IsZero():
		return "unknown"
	case d <= -time.Second:
		return "in " + duration(-d)
	case d < time.Second:
		return "just now"
	default:
		return duration(d) + " ago"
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
func sentence(text string) template.HTML { return prose(asSentence(text)) }

// asSentence adds a full stop. It capitalises only a plain word, because names such as orders-3 are case-sensitive.
func asSentence(text string) string {
	if text == "" {
		return ""
	}
	word, _, _ := strings.Cut(text, " ")
	if word = strings.TrimRight(word, ",:;"); !strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	if !strings.HasSuffix(text, ".") && !strings.HasSuffix(text, "?") {
		text += "."
	}
	return text
}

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
