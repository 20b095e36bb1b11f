package human

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable replaces control characters with \uXXXX escapes and invalid UTF-8 with U+FFFD. Clients choose names such
// as group ids and client ids. Printed as they are, these could send escape sequences to the operator's terminal,
// forge a line of output or reverse the text that follows. The escapes are also valid inside JSON strings.
func Printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, isControl) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if isControl(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// PrintableText is like Printable, but keeps newlines and tabs.
func PrintableText(text string) string {
	var b strings.Builder
	for {
		i := strings.IndexAny(text, "\n\t")
		if i < 0 {
			return b.String() + Printable(text)
		}
		b.WriteString(Printable(text[:i]))
		b.WriteByte(text[i])
		text = text[i+1:]
	}
}

func isControl(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
