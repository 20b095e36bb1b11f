package sasl

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	kgosasl "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/fsm"
)

// LoginModule returns the name of Kafka's Java class for a mechanism, or "" if the mechanism is not supported.
func LoginModule(mechanism string) string {
	const prefix = "org.apache.kafka.common.security."
	switch mechanism {
	case Plain:
		return prefix + "plain.PlainLoginModule"
	case ScramSHA256, ScramSHA512:
		return prefix + "scram.ScramLoginModule"
	case OAuthBearer:
		return prefix + "oauthbearer.OAuthBearerLoginModule"
	}
	return ""
}

// JAAS is a parsed value of sasl.jaas.config.
type JAAS struct {
	// Module is the name of a Java class; see LoginModule.
	Module string
	// Options may contain passwords.
	Options map[string]string
}

// Format implements fmt.Formatter. It prints only the module, to keep passwords out of logs.
func (j JAAS) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, j.Module) }

// Kafka splits the text with Java's StreamTokenizer. These expressions follow its rules, except that a word may begin
// with a digit.
var (
	jaasSpace  = regexp.MustCompile(`^(?:\s|//.*|/\*(?s:.*?)\*/)*`)
	jaasText   = regexp.MustCompile(`^(?:[\w.$\x{a0}-\x{10ffff}-]+|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')`)
	jaasEscape = regexp.MustCompile(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

// ParseJAAS parses a value of the form `MODULE required key="value" ...;`. Its errors give a position and never quote
// the text.
func ParseJAAS(text string) (JAAS, error) {
	s := jaasScanner{rest: text, size: len(text)}
	j, err := s.entry()
	if s.skipSpace(); err == nil && s.rest != "" {
		return JAAS{}, s.want("nothing after the semicolon")
	}
	return j, err
}

// ParseJAASFile parses sections of the form `NAME { MODULE required key="value" ...; ... };`, and returns the login
// modules of each section. Its errors give a position and never quote the text.
func ParseJAASFile(text string) (map[string][]JAAS, error) {
	s, sections := jaasScanner{rest: text, size: len(text)}, map[string][]JAAS{}
	for s.skipSpace(); s.rest != ""; s.skipSpace() {
		name, ok := s.text()
		if !ok || sections[name] != nil || !s.symbol("{") {
			return nil, s.want("the name of a new section, and {")
		}
		for !s.symbol("}") {
			j, err := s.entry()
			if err != nil {
				return nil, err
			}
			sections[name] = append(sections[name], j)
		}
		s.symbol(";")
	}
	return sections, nil
}

var jaasQuoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// Text returns j as a value of sasl.jaas.config. It includes the passwords.
func (j JAAS) Text() string {
	words := []string{`"` + jaasQuoter.Replace(j.Module) + `"`, "required"}
	for _, key := range slices.Sorted(maps.Keys(j.Options)) {
		words = append(words, `"`+jaasQuoter.Replace(key)+`"="`+jaasQuoter.Replace(j.Options[key])+`"`)
	}
	return strings.Join(words, " ") + ";"
}

type jaasScanner struct {
	rest string
	size int // of the whole text
}

func (s *jaasScanner) want(what string) error {
	return fmt.Errorf("invalid JAAS configuration: want %s at byte %d", what, s.size-len(s.rest)+1)
}

// entry consumes one login module, up to its semicolon.
func (s *jaasScanner) entry() (JAAS, error) {
	module, ok := s.text()
	if !ok {
		return JAAS{}, s.want("the name of a login module")
	}
	flag, _ := s.text()
	if !slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(flag)) {
		return JAAS{}, s.want(`"required" after the login module`)
	}
	j := JAAS{Module: module, Options: map[string]string{}}
	for !s.symbol(";") {
		key, ok := s.text()
		if !ok || !s.symbol("=") {
			return JAAS{}, s.want(`key="value" or a final semicolon`)
		}
		if j.Options[key], ok = s.text(); !ok {
			return JAAS{}, s.want("a value in double quotes")
		}
	}
	return j, nil
}

func (s *jaasScanner) skipSpace() { s.rest = s.rest[len(jaasSpace.FindString(s.rest)):] }

// symbol consumes a symbol if it is next.
func (s *jaasScanner) symbol(symbol string) (ok bool) {
	s.skipSpace()
	s.rest, ok = strings.CutPrefix(s.rest, symbol)
	return ok
}

// text consumes a word or a quoted string if one is next.
func (s *jaasScanner) text() (string, bool) {
	s.skipSpace()
	token := jaasText.FindString(s.rest)
	s.rest = s.rest[len(token):]
	if token != "" && (token[0] == '"' || token[0] == '\'') {
		return jaasEscape.ReplaceAllStringFunc(token[1:len(token)-1], unescape), true
	}
	return token, token != ""
}

// unescape decodes one backslash sequence.
func unescape(sequence string) string {
	if n, err := strconv.ParseUint(sequence[1:], 8, 8); err == nil {
		return string(rune(n))
	}
	if i := strings.Index("abfnrtv", sequence[1:]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}
	return sequence[1:]
}

// Passwords returns the users of a PLAIN server, which are the options of the form user_NAME="password".
func (j JAAS) Passwords() map[string]fsm.Secret {
	passwords := map[string]fsm.Secret{}
	for key, value := range j.Options {
		if name, ok := strings.CutPrefix(key, "user_"); ok {
			passwords[name] = fsm.Secret(value)
		}
	}
	return passwords
}

// Client returns the client's side of PLAIN or SCRAM, from the options username, password and tokenauth.
func (j JAAS) Client(mechanism string) (kgosasl.Mechanism, error) {
	auth := scram.Auth{User: j.Options["username"], Pass: j.Options["password"], IsToken: strings.EqualFold(j.Options["tokenauth"], "true")}
	var client kgosasl.Mechanism
	switch mechanism {
	case Plain:
		client = plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism()
	case ScramSHA256:
		client = auth.AsSha256Mechanism()
	case ScramSHA512:
		client = auth.AsSha512Mechanism()
	default:
		return nil, fmt.Errorf("cannot log in with %q; use %s, %s or %s", mechanism, ScramSHA512, ScramSHA256, Plain)
	}
	if auth.User == "" || auth.Pass == "" {
		return nil, errors.New(`the JAAS configuration needs username="..." and password="..."`)
	}
	return client, nil
}
