// Package pattern compiles the regular expressions that clients send, with limits on their cost.
//
// A client can send one in ListTransactions, in a subscription of KIP-848, and for a mirror.
// It must match a whole name, as in Kafka.
package pattern

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// bytesMax bounds the text. It is enough for a few hundred alternatives.
	bytesMax = 8 << 10
	// sizeMax bounds an expression after its repetitions are written out. Matching takes time in proportion.
	sizeMax = 16 << 10
	// unicodeMax bounds the matches of unicodeElement. Parsing one can take milliseconds, for example a wide range that
	// ignores case.
	unicodeMax = 8
)

// unicodeElement matches a Unicode class, a code point in braces, or the end of a range that may lie outside ASCII.
var unicodeElement = regexp.MustCompile(`\\[pP]|\\x\{|-\\[0-7x]|-[^[:ascii:]]`)

// Check returns an error for the client if text is not an RE2 expression within the limits. It does not compile it.
func Check(text string) error {
	if len(text) > bytesMax {
		return fmt.Errorf("the regular expression has %d bytes, and the limit is %d", len(text), bytesMax)
	}
	if len(unicodeElement.FindAllStringIndex(text, unicodeMax+1)) > unicodeMax {
		return fmt.Errorf("the regular expression has more than %d Unicode classes, code points or ranges; use fewer",
			unicodeMax)
	}
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return fmt.Errorf("%.200q is not a valid RE2 regular expression: %.200s", text, err.Error())
	}
	if size := expandedSize(parsed); size > sizeMax {
		return fmt.Errorf("the regular expression repeats to %d elements, and the limit is %d", size, sizeMax)
	}
	return nil
}

func expandedSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	return size * max(1, re.Min, re.Max) // the parser limits the product of nested repetitions to 1000
}

// Compile returns a function that reports whether a whole name matches text. The errors are those of [Check].
func Compile(text string) (matches func(name string) bool, err error) {
	if err := Check(text); err != nil {
		return nil, err
	}
	re, err := regexp.Compile(text)
	if err != nil {
		return nil, fmt.Errorf("compile the regular expression: %w", err)
	}
	re.Longest()
	return func(name string) bool {
		at := re.FindStringIndex(name)
		return at != nil && at[1]-at[0] == len(name)
	}, nil
}
