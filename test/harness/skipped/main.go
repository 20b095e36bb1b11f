// Command skipped reads the output of `go test -json`, and prints one line that says which tests were skipped and why.
//
// A reason that starts with "-short: " or names a make target means that another tier runs the test. These are only
// counted. Every other reason, such as a missing program, is printed. The arguments name the suites that did not run at all.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

const otherTier = "slow, so make ci or make long runs them"

var (
	// logLine matches what t.Log and t.Skip print: the file, the line and the text.
	logLine        = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)
	namesOtherTier = regexp.MustCompile(`^-short: |\bmake (long|bench|record-kafka)\b`)
)

func main() {
	reasons, err := countReasons(os.Stdin)
	if err != nil {
		log.Fatalf("read the output of go test -json: %v", err)
	}
	fmt.Fprintln(os.Stdout, summary(reasons)+leftOut(os.Args[1:]))
}

// countReasons returns the number of skipped tests for each reason. The reason is the last line that the test logged.
func countReasons(events io.Reader) (map[string]int, error) {
	reasons, lastLine := map[string]int{}, map[string]string{}
	for decoder := json.NewDecoder(events); ; {
		var event struct{ Action, Package, Test, Output string }
		if err := decoder.Decode(&event); errors.Is(err, io.EOF) {
			return reasons, nil
		} else if err != nil {
			return nil, err
		}
		test := event.Package + "." + event.Test
		if match := logLine.FindStringSubmatch(event.Output); match != nil {
			lastLine[test] = match[1]
		}
		switch {
		case event.Action != "skip" || event.Test == "": // a package without tests is skipped too
		case lastLine[test] == "":
			reasons[event.Test+" gives no reason"]++
		case namesOtherTier.MatchString(lastLine[test]):
			reasons[otherTier]++
		default:
			reasons[lastLine[test]]++
		}
	}
}

func summary(reasons map[string]int) string {
	if len(reasons) == 0 {
		return "Skipped: no test."
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(reasons)) {
		parts = append(parts, fmt.Sprintf("%d (%s)", reasons[reason], reason))
	}
	return "Skipped tests: " + strings.Join(parts, ", ") + "."
}

// leftOut returns a sentence about the suites, which are package patterns such as ./test/e2e/...
func leftOut(suites []string) string {
	if len(suites) == 0 {
		return ""
	}
	names := strings.NewReplacer("./", "", "/...", "").Replace(strings.Join(suites, ", "))
	return " These suites start real clusters, so make ci runs them in full: " + names + "."
}
