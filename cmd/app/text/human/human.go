// Package human converts values to and from the text that people read, the same for the commands and the console.
package human

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// listMax is the number of items that fit into a sentence.
const listMax = 3

// Number formats a number as "12,345".
func Number(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Count returns for example "1 record" or "1,200 records". The noun must form its plural with s.
func Count[T int | int64](n T, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Number(int64(n)) + " " + noun
}

// Rate formats a number for each second. It keeps two digits of a small rate, which would otherwise look idle.
func Rate(perSecond float64) string {
	if perSecond < 10 {
		return strconv.FormatFloat(perSecond, 'g', 2, 64)
	}
	return Number(int64(math.Round(perSecond)))
}

// Bytes formats a size with a binary unit, such as "812 B" or "1.5 GiB".
func Bytes(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, unit := float64(n)/1024, 0
	for ; size >= 1023.95; unit++ { // anything larger would be rounded to 1024.0
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}

// List returns for example "a", "a, b and c" or "a, b, c and 4 more".
func List[T any](items []T) string {
	var words []string
	for _, item := range items[:min(len(items), listMax)] {
		words = append(words, fmt.Sprint(item))
	}
	if len(items) > listMax {
		words = append(words, fmt.Sprint(len(items)-listMax, " more"))
	}
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}

// Sentences joins the messages that are not empty, each with a full stop. It capitalises only a plain word, because
// names such as orders-3 are case-sensitive.
func Sentences(messages ...string) string {
	var list []string
	for _, text := range messages {
		if text == "" {
			continue
		}
		word, _, _ := strings.Cut(text, " ")
		if !strings.ContainsFunc(strings.TrimRight(word, ",:;"), func(r rune) bool { return r < 'a' || r > 'z' }) {
			text = strings.ToUpper(text[:1]) + text[1:]
		}
		if !strings.HasSuffix(text, ".") && !strings.HasSuffix(text, "?") {
			text += "."
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

const day = 24 * time.Hour

// Duration formats a duration with at most two units, such as "400ms", "3m20s" or "2d". A negative one is "0s".
func Duration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return "0s"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	}
	d = d.Round(time.Second)
	sizes, names, i := []time.Duration{day, time.Hour, time.Minute, time.Second}, "dhms", 0
	for d < sizes[i] {
		i++
	}
	text := fmt.Sprintf("%d%c", d/sizes[i], names[i])
	if rest := d % sizes[i]; rest > 0 && rest >= sizes[i+1] {
		text += fmt.Sprintf("%d%c", rest/sizes[i+1], names[i+1])
	}
	return text
}

// Seconds is like Duration. It stops at 100,000 days, because a time.Duration cannot hold much more.
func Seconds(seconds float64) string {
	return Duration(time.Duration(min(max(seconds, 0), (100_000*day).Seconds())*1000) * time.Millisecond)
}

// Time formats a time in UTC with milliseconds. ParseTime accepts the result.
func Time(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// ParseTime parses an RFC 3339 time, or a duration such as 15m or 2d5h that is subtracted from now.
func ParseTime(text string, now time.Time) (t time.Time, ok bool) {
	if number, rest, found := strings.Cut(text, "d"); found {
		days, err := strconv.ParseUint(number, 10, 16)
		if err != nil {
			return t, false
		}
		text = fmt.Sprint(days*24, "h", rest)
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), true
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	return t, err == nil
}
