package lag

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/advice"
)

// namesMax is the number of partitions or members that a sentence names.
const namesMax = 3

// Command returns a command line for the group, such as "skiff group describe billing --watch".
func (g Group) Command(verb, flags string) string {
	words := []string{"skiff", verb, advice.ShellQuote(g.Group), flags}
	if strings.HasPrefix(g.Group, "-") {
		words = []string{"skiff", strings.TrimSpace(verb + " " + flags), "--", advice.ShellQuote(g.Group)}
	}
	return strings.TrimSpace(strings.Join(words, " "))
}

// Age formats a lag in seconds with at most two units, such as "0.4s", "3m20s" or "2d5h".
func Age(seconds float64) string {
	switch s := int64(seconds); {
	case s < 10:
		return strconv.FormatFloat(math.Round(seconds*10)/10, 'f', -1, 64) + "s"
	case s < 3600:
		return (time.Duration(s) * time.Second).String()
	case s < 2*86400:
		return fmt.Sprintf("%dh%dm", s/3600, s/60%60)
	default:
		return fmt.Sprintf("%dd%dh", s/86400, s/3600%24)
	}
}

// count returns for example "1 record" or "1,200 records".
func count[T int | int64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return thousands(int64(n)) + " " + noun + "s"
}

func thousands(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}

// Rate formats records per second. It keeps two digits of a small rate.
func Rate(perSecond float64) string {
	if perSecond < 10 {
		return strconv.FormatFloat(perSecond, 'g', 2, 64)
	}
	return thousands(int64(math.Round(perSecond)))
}

// some returns for example "a, b, c and 4 more".
func some(names []string) string {
	switch n := len(names); {
	case n == 1:
		return names[0]
	case n <= namesMax:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	default:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namesMax], ", "), n-namesMax)
	}
}

func partitionNames(list []*Offset) string {
	names := make([]string, len(list))
	for i, o := range list {
		names[i] = o.Name()
	}
	return some(names)
}
