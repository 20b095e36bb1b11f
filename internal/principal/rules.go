package principal

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Rules turn a distinguished name into a user name, as Kafka's ssl.principal.mapping.rules do (KIP-371). The zero value
// keeps every name unchanged.
type Rules struct{ list []rule }

type rule struct {
	whole    *regexp.Regexp // the pattern, anchored at both ends; nil for DEFAULT
	template string         // in the syntax of regexp.Expand
	letters  string         // "L" for lower case, "U" for upper case, or empty
}

// ruleSyntax matches the first rule of a list. Splitting at commas would not work, because patterns contain them.
var ruleSyntax = regexp.MustCompile(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)

// ParseRules reads a comma-separated list of DEFAULT and RULE:pattern/replacement/, with an optional L or U at the end.
// For example, RULE:^CN=(.*?),OU=Apps$/$1/L maps CN=Shop,OU=Apps to shop. Patterns are RE2, so look-ahead is an error.
func ParseRules(text string) (Rules, error) {
	var rules Rules
	for text = strings.TrimSpace(text); text != ""; {
		m := ruleSyntax.FindStringSubmatch(text)
		if m == nil {
			return Rules{}, fmt.Errorf("%q is neither DEFAULT nor RULE:pattern/replacement/[LU]", text)
		}
		r := rule{letters: m[4]}
		if m[1] == "" {
			if err := r.compile(m[2], m[3]); err != nil {
				return Rules{}, fmt.Errorf("rule %d: %w", len(rules.list)+1, err)
			}
		}
		rules.list, text = append(rules.list, r), text[len(m[0]):]
	}
	return rules, nil
}

func (r *rule) compile(pattern, replacement string) (err error) {
	if pattern, err = translatePattern(pattern); err != nil {
		return err
	}
	// The bare pattern is checked first, because "a)(b" would become valid inside parentheses.
	if _, err = regexp.Compile(pattern); err == nil {
		r.whole, err = regexp.Compile(`\A(?:` + pattern + `)\z`)
	}
	if err != nil {
		return fmt.Errorf("%w (patterns are RE2, which lacks look-ahead, look-behind, back references, possessive quantifiers and some of Java's class names)", err)
	}
	r.template = replacementPart.ReplaceAllStringFunc(replacement, func(part string) string {
		translated, invalid := r.translate(part)
		err = errors.Join(err, invalid)
		return translated
	})
	return err
}

// replacementPart matches what is not literal in Java's replacement syntax.
var replacementPart = regexp.MustCompile(`\\.|\$(?:\d+|\{\w+\})?`)

// translate converts one match of replacementPart to Go's syntax. Go would read $1x as the group named "1x".
func (r *rule) translate(part string) (string, error) {
	switch {
	case part[0] == '\\':
		return strings.ReplaceAll(part[1:], "$", "$$"), nil
	case part == "$":
		return "", errors.New(`the replacement has a $ without a group; write \$ for a dollar sign`)
	case part[1] == '{':
		if r.whole.SubexpIndex(part[2:len(part)-1]) < 0 {
			return "", fmt.Errorf("the pattern has no group %s", part)
		}
		return part, nil
	}
	// Java reads as many digits as still name a group. Kafka keeps a reference to a missing group as text.
	group, end := 0, 1
	for ; end < len(part) && group*10+int(part[end]-'0') <= r.whole.NumSubexp(); end++ {
		group = group*10 + int(part[end]-'0')
	}
	if end == 1 {
		return "$" + part, nil
	}
	return fmt.Sprintf("${%d}%s", group, part[end:]), nil
}

// Apply returns the user name from the first rule that matches the whole distinguished name. If none matches it returns
// an error, and the caller must close the connection.
func (rules Rules) Apply(name string) (string, error) {
	if len(rules.list) == 0 {
		return name, nil
	}
	for _, r := range rules.list {
		if r.whole == nil {
			return name, nil
		}
		match := r.whole.FindStringSubmatchIndex(name)
		if match == nil {
			continue
		}
		user := string(r.whole.ExpandString(nil, r.template, name, match))
		switch r.letters {
		case "L":
			user = strings.ToLower(user)
		case "U":
			user = strings.ToUpper(user)
		}
		return user, nil
	}
	return "", fmt.Errorf("no rule of ssl.principal.mapping.rules matches %q", name)
}

// posixClasses are the classes that Java writes as \p{Alnum}, and RE2 as [[:alnum:]]. They have only ASCII characters.
// RE2 accepts some of Java's names too, but for all of Unicode.
var posixClasses = []string{"ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper", "XDigit"}

// patternPart matches the quotations, escapes and brackets of a pattern. A ] directly after the [ is a character.
var patternPart = regexp.MustCompile(
	`\\Q.*?(?:\\E|$)|\\[pP]\{\w+\}|\\u[[:xdigit:]]{4}|\\.|\[:\^?[a-z]+:\]|\[\^?\]?|\]|&&`)

// translatePattern converts a regular expression of Java to RE2. It refuses what RE2 would accept with another meaning.
func translatePattern(pattern string) (translated string, err error) {
	inClass := false
	translated = patternPart.ReplaceAllStringFunc(pattern, func(part string) string {
		opens := part[0] == '[' && !strings.HasPrefix(part, "[:")
		switch {
		case inClass && (opens || part == "&&"):
			err = errors.New(
				`RE2 has no [ or && within a character class; list the characters in one class, or write \[ for a bracket`)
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
