package advice

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command returns a command for a name that a client has chosen, such as "skiff group describe billing --watch".
// The name never becomes a flag.
func Command(verb, name, flags string) Args {
	if strings.HasPrefix(name, "-") {
		return append(strings.Fields("skiff "+verb+" "+flags), "--", name)
	}
	return slices.Concat(strings.Fields("skiff "+verb), []string{name}, strings.Fields(flags))
}

// ShellQuote quotes an argument of a command line. It escapes the bytes that cannot be shown, so that a copy has them.
// It also escapes the backslash, which fish interprets between single quotes, and the backtick, which ends a command in
// a message. An argument cannot have a NUL. That becomes four characters, because bash would drop the rest of the name.
func ShellQuote(argument string) string {
	special := func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-:/@=,+", r)
	}
	switch {
	case argument != "" && !strings.ContainsFunc(argument, special):
		return argument
	case utf8.ValidString(argument) && !strings.ContainsFunc(argument, func(r rune) bool { return !unicode.IsPrint(r) || r == '\\' || r == '`' }):
		return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
	}
	var out strings.Builder
	for _, b := range []byte(strings.ReplaceAll(argument, "\x00", `\x00`)) {
		if special(rune(b)) {
			fmt.Fprintf(&out, `\x%02x`, b)
		} else {
			out.WriteByte(b)
		}
	}
	return "$'" + out.String() + "'"
}
