package advice

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ShellQuote quotes an argument of a command line. It escapes the bytes that cannot be shown, so that a copy has them.
func ShellQuote(argument string) string {
	special := func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-:/@=,+", r)
	}
	switch {
	case argument != "" && !strings.ContainsFunc(argument, special):
		return argument
	case utf8.ValidString(argument) && !strings.ContainsFunc(argument, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
	}
	var out strings.Builder
	for _, b := range []byte(argument) {
		if special(rune(b)) {
			fmt.Fprintf(&out, `\x%02x`, b)
		} else {
			out.WriteByte(b)
		}
	}
	return "$'" + out.String() + "'"
}
