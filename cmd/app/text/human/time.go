package human

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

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
