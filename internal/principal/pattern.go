package principal

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// posixClasses are the classes that Java writes as \p{Alnum}, and RE2 as [[:alnum:]]. They have only ASCII characters.
// RE2 accepts some of Java's names too, but for all of Unicode.
var posixClasses = []string{"ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper", "XDigit"}

// patternPart matches the quotations, escapes and brackets of a pattern. A ] directly after the [ is a character.
var patternPart = regexp.MustCompile(`\\Q.*?(?:\\E|$)|\\[pP]\{\w+\}|\\u[[:xdigit:]]{4}|\\.|\[:\^?[a-z]+:\]|\[\^?\]?|\]|&&`)

// translatePattern converts a regular expression of Java to RE2. It refuses what RE2 would accept with another meaning.
func translatePattern(pattern string) (translated string, err error) {
	inClass := false
	translated = patternPart.ReplaceAllStringFunc(pattern, func(part string) string {
		opens := part[0] == '[' && !strings.HasPrefix(part, "[:")
		switch {
		case inClass && (opens || part == "&&"):
			err = errors.New(`RE2 has no [ or && within a character class; list the characters in one class, or write \[ for a bracket`)
		case opens || part == "]":
			inClass = opens
		case strings.HasPrefix(part, `\u`):
			return `\x{` + part[2:] + `}`
		case strings.HasPrefix(part, `\p{`), strings.HasPrefix(part, `\P{`):
			return translateClass(part, inClass)
		}
		return part
	})
	return translated, err
}

// translateClass converts \p{NAME}, or its opposite \P{NAME}.
func translateClass(part string, inClass bool) string {
	name := part[3 : len(part)-1]
	if !slices.Contains(posixClasses, name) {
		return part[:3] + strings.TrimPrefix(name, "Is") + "}" // a script or category of Unicode
	}
	if part[1] == 'P' {
		name = "^" + name
	}
	class := "[:" + strings.ToLower(name) + ":]"
	if inClass {
		return class
	}
	return "[" + class + "]"
}
