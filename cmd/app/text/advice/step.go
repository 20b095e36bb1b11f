package advice

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Args is a command as its arguments, starting with the name of the program.
type Args []string

// String returns the command line for a shell.
func (a Args) String() string { return strings.Join(a.Quoted(), " ") }

// Quoted returns the words of that line.
func (a Args) Quoted() []string {
	words := make([]string, len(a))
	for i, argument := range a {
		words[i] = ShellQuote(argument)
	}
	return words
}

// Step is what an operator does next.
type Step struct {
	Fix string `json:"fix"`
	// Command is the first command to type. It is nil if the step needs none.
	Command Args `json:"command,omitempty"`
}

// layout is unexported, so that callers can pass only constants.
type layout string

// Next builds a step from a layout of package fmt that has one verb for each value, in order. The command is the first
// one that the layout has in backticks, or that a value of type [Step] or [Args] brings. Other values are only text:
// each stays within its argument, and none can become a command.
func Next(format layout, values ...any) (s Step) {
	offer := func(command Args) {
		if s.Command == nil && len(command) > 0 && command[0] == "skiff" {
			s.Command = command
		}
	}
	fill := func(piece string) string {
		own := slices.Clone(values[:min(strings.Count(piece, "%"), len(values))])
		values = values[len(own):]
		for i, value := range own {
			switch v := value.(type) {
			case Step:
				own[i] = v.Fix
				offer(v.Command)
			case Args:
				own[i] = "`" + v.String() + "`"
				offer(v)
			}
		}
		return fmt.Sprintf(piece, own...)
	}
	for i, piece := range strings.Split(string(format), "`") {
		if i%2 == 0 {
			s.Fix += fill(piece)
			continue
		}
		var command Args
		for word := range strings.FieldsSeq(piece) {
			command = append(command, fill(word))
		}
		s.Fix += "`" + command.String() + "`"
		offer(command)
	}
	return s
}

// Or returns other if s is empty.
func (s Step) Or(other Step) Step {
	if s.Fix == "" {
		return other
	}
	return s
}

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
	case utf8.ValidString(argument) &&
		!strings.ContainsFunc(argument, func(r rune) bool { return !unicode.IsPrint(r) || r == '\\' || r == '`' }):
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
