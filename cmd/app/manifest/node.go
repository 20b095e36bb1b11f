package manifest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// nodesMax limits the keys and list items that are read. With aliases, a small file can repeat a long list many times.
const nodesMax = 5_000_000

// parser fills a manifest from YAML nodes. It keeps only the first error, so its methods return none. After an error
// they return zero values.
type parser struct {
	m *Manifest
	// file is the name in errors. A relative password_file is in dir.
	file, dir string
	// scoped is the scope of the current document, or nil. undo is set if it has as_of or a topic id.
	scoped    *Scope
	undo      bool
	bytesLeft int64
	nodesLeft int
	err       error
}

// entry is a YAML mapping with known keys.
type entry struct {
	node   *yaml.Node
	values map[string]*yaml.Node
}

func (p *parser) at(n *yaml.Node) Position { return Position(p.file + ":" + strconv.Itoa(n.Line)) }

func (p *parser) fail(n *yaml.Node, format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("%s: %s", p.at(n), fmt.Sprintf(format, args...))
	}
}

// claim records where an object is listed, and rejects a duplicate.
func (p *parser) claim(n *yaml.Node, object fmt.Stringer) {
	if first, twice := p.m.At[object]; twice {
		p.fail(n, "%s is listed twice, first at %s", object, first)
	}
	p.m.At[object] = p.at(n)
	if p.scoped != nil && !p.scoped.Covers(object) {
		p.m.Outside = append(p.m.Outside, fmt.Sprint(p.at(n), ": ", object))
	}
}

// content returns the children of a list or a mapping. n is nil for a missing key, which has none. A key without a
// value is an error, because that is what an editor or a template leaves by accident.
func (p *parser) content(n *yaml.Node, kind yaml.Kind, expected string) []*yaml.Node {
	if n == nil || p.err != nil {
		return nil
	}
	target := resolve(n)
	p.nodesLeft -= len(target.Content)
	switch {
	case p.nodesLeft < 0:
		p.fail(n, "the input has more than %d keys and list items", nodesMax)
	case target.Kind != kind:
		p.fail(n, "expected %s", expected)
	default:
		return target.Content
	}
	return nil
}

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func (p *parser) list(n *yaml.Node) []*yaml.Node {
	return p.content(n, yaml.SequenceNode, "a list; write [] for an empty one")
}

// pair is one key of a mapping, with its value.
type pair struct{ key, value *yaml.Node }

// pairs returns the content of a mapping. It supports one level of YAML's merge key, as in `<<: *defaults`.
func (p *parser) pairs(n *yaml.Node) (all []pair) {
	const expected = "lines of the form key: value; write {} for none"
	var merged []*yaml.Node
	lines := map[string]int{}
	for nodes := range slices.Chunk(p.content(n, yaml.MappingNode, expected), 2) {
		key, value := nodes[0], nodes[1]
		if first, twice := lines[p.scalar(key)]; twice {
			p.fail(key, "the key %.60q appears twice, first on line %d", p.scalar(key), first)
		}
		lines[p.scalar(key)] = key.Line
		if key.Tag == "!!merge" {
			merged = p.content(value, yaml.MappingNode, expected)
		} else {
			all = append(all, pair{key, value})
		}
	}
	for nodes := range slices.Chunk(merged, 2) {
		key, value := nodes[0], nodes[1]
		if key.Tag == "!!merge" {
			p.fail(key, "this mapping is merged into another, so it cannot have the key << itself")
		}
		if _, replaced := lines[p.scalar(key)]; !replaced {
			all = append(all, pair{key, value})
		}
	}
	return all
}

func (p *parser) fields(n *yaml.Node, known ...string) entry {
	e := entry{n, map[string]*yaml.Node{}}
	for _, field := range p.pairs(n) {
		name := p.scalar(field.key)
		if !slices.Contains(known, name) {
			p.fail(field.key, "unknown key %.60q; expected one of %s", name, join(known))
		}
		e.values[name] = field.value
	}
	return e
}

// scalar returns a value as it is written, so that the name 007 or no stays a name.
func (p *parser) scalar(n *yaml.Node) string {
	target := resolve(n)
	if target.Kind != yaml.ScalarNode || target.Tag == "!!null" {
		p.fail(n, "expected a single value")
	} else if !strings.HasPrefix(target.Tag, "!!") {
		p.fail(n, "YAML tags such as %.60q are not supported; put the value in quotes", target.Tag)
	}
	return target.Value
}

// value is like scalar, but writes 8.64e+07 as 86400000. Helm and other tools write large numbers that way.
func (p *parser) value(n *yaml.Node) string {
	text := strings.TrimSpace(p.scalar(n))
	if resolve(n).Tag == "!!float" && strings.Contains(text, "e+") {
		if number, err := strconv.ParseFloat(text, 64); err == nil {
			return strconv.FormatFloat(number, 'f', -1, 64)
		}
	}
	return text
}

// text returns the value of an optional key, or "". An empty value is an error: a template has lost its variable.
func (p *parser) text(e entry, key string) string {
	n := e.values[key]
	if n != nil && p.scalar(n) == "" {
		p.fail(n, "%s is empty", key)
	}
	if n == nil || p.err != nil {
		return ""
	}
	return p.scalar(n)
}

func (p *parser) required(e entry, key string) string {
	if e.values[key] == nil {
		p.fail(e.node, "the key %s is missing", key)
	}
	return p.text(e, key)
}

// word is like text, for a key with a few valid values.
func (p *parser) word(e entry, key string, valid ...string) string {
	text := p.text(e, key)
	if text != "" && !slices.Contains(valid, text) {
		p.fail(e.values[key], "%s is %.60q; expected one of %s", key, text, join(valid))
	}
	return text
}

// number returns the value of an optional key, or 0.
func (p *parser) number(e entry, key string, least, most int64) int64 {
	if p.text(e, key) == "" {
		return 0
	}
	text := p.value(e.values[key])
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least || n > most {
		p.fail(e.values[key], "%s is %.60q; expected a whole number from %d to %d", key, text, least, most)
	}
	return n
}
