package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/exit"
)

// FileBytesMax bounds a configuration file; Kafka's own example has 7 KB.
const FileBytesMax = 1 << 20

// readFiles returns the settings of several files, in order.
func readFiles(paths []string) ([]Setting, error) {
	var all []Setting
	for _, path := range paths {
		settings, err := ReadFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, settings...)
	}
	return all, nil
}

// ReadFile reads a configuration file. A missing or empty file is an error, because a node that fell back to the
// defaults could join the wrong cluster.
func ReadFile(path string) ([]Setting, error) {
	if path == "" {
		return nil, exit.Usage("pass a file name, or omit --config", "--config is empty")
	}
	data, err := ReadBounded(path)
	if err != nil {
		return nil, &exit.Error{Code: exit.CodeUsage, Cause: fmt.Sprintf("configuration file: %v",
			err), Fix: "pass the path of a readable file to --config", Err: err}
	}
	settings, err := parseFile(path, data)
	if err != nil {
		return nil, &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Fix: "correct the file", Err: err}
	}
	if len(settings) == 0 {
		return nil, exit.Usage("add the node's settings to the file, or omit --config",
			"configuration file %s has no keys", path)
	}
	return settings, nil
}

// ReadBounded reads a file, and fails if it is larger than FileBytesMax.
func ReadBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, FileBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(data) > FileBytesMax {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, FileBytesMax)
	}
	return data, nil
}

// parseFile parses .yaml and .yml files as YAML, and all others as Java properties.
func parseFile(path string, data []byte) ([]Setting, error) {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".yaml", ".yml":
		return parseYAML(path, data)
	}
	return ParseProperties(path, data)
}

// ParseProperties parses the format of java.util.Properties. A line is "key=value", "key: value" or "key value".
// Comments start with # or !, and a trailing backslash continues the line.
//
// It returns duplicate keys too, with their line numbers, so that the caller can warn about them.
func ParseProperties(name string, data []byte) ([]Setting, error) {
	if !utf8.Valid(data) {
		return nil, fmt.Errorf("%s is not UTF-8 text", name)
	}
	var settings []Setting
	lines := splitLines(string(data))
	for i := 0; i < len(lines); i++ {
		number := i + 1
		line := trimBlank(lines[i])
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		for continues(line) {
			line = line[:len(line)-1]
			if i++; i == len(lines) {
				break
			}
			line += trimBlank(lines[i])
		}
		key, value, err := splitProperty(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, number, err)
		}
		settings = append(settings,
			Setting{Key: key, Value: value, Source: Source{Kind: SourceFile, Name: name, Line: number}})
	}
	return settings, nil
}

// splitLines splits at \n, \r\n and \r.
func splitLines(text string) []string {
	text = strings.ReplaceAll(text, "\r\n", "\n")
	return strings.Split(strings.ReplaceAll(text, "\r", "\n"), "\n")
}

// trimBlank drops the white space that Java drops before a key.
func trimBlank(line string) string { return strings.TrimLeft(line, " \t\f") }

// continues reports whether the line ends with an odd number of backslashes.
func continues(line string) bool {
	return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
}

// splitProperty splits a logical line into key and value.
func splitProperty(line string) (key, value string, err error) {
	end := 0
	for end < len(line) && !strings.ContainsRune("=: \t\f", rune(line[end])) {
		if line[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(line))
	rest := trimBlank(line[end:])
	if rest != "" && (rest[0] == '=' || rest[0] == ':') {
		rest = trimBlank(rest[1:])
	}
	if key, err = Unescape(line[:end]); err != nil {
		return "", "", err
	}
	if key == "" {
		return "", "", fmt.Errorf("line has no key: %.40q", line)
	}
	if value, err = Unescape(rest); err != nil {
		return "", "", fmt.Errorf("%s: %w", key, err)
	}
	// Java keeps white space at the end of a value; Kafka trims it when it reads the value.
	return key, strings.TrimSpace(value), nil
}

// Unescape decodes \t, \n, \r, \f and \uXXXX. As in Java, a backslash before any other character is dropped.
func Unescape(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		switch s[i] {
		case 't':
			b.WriteByte('\t')
		case 'n':
			b.WriteByte('\n')
		case 'r':
			b.WriteByte('\r')
		case 'f':
			b.WriteByte('\f')
		case 'u':
			r, err := unicodeEscape(s[i+1:])
			if err != nil {
				return "", err
			}
			b.WriteRune(r)
			i += 4
		default:
			b.WriteByte(s[i])
		}
	}
	return b.String(), nil
}

// unicodeEscape reads the four digits after \u.
func unicodeEscape(s string) (rune, error) {
	if len(s) < 4 {
		return 0, fmt.Errorf(`\u needs four hexadecimal digits, found %q`, s)
	}
	n, err := strconv.ParseUint(s[:4], 16, 16)
	if err != nil {
		return 0, fmt.Errorf(`\u needs four hexadecimal digits, found %q`, s[:4])
	}
	return rune(n), nil
}

// yamlDepthMax bounds the nesting of a configuration file; Kafka's longest key has eight parts.
const yamlDepthMax = 16

// parseYAML parses one YAML document. Nested keys are joined with dots, so "node: {id: 1}" equals "node.id: 1". Lists
// are joined with commas. Aliases are rejected, because they let a small file expand without bound.
func parseYAML(name string, data []byte) ([]Setting, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document yaml.Node
	switch err := decoder.Decode(&document); {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: more than one YAML document", name)
	}
	if len(document.Content) != 1 {
		return nil, nil
	}
	w := yamlWalk{name: name, seen: make(map[string]int)}
	if err := w.mapping("", document.Content[0], 0); err != nil {
		return nil, err
	}
	return w.settings, nil
}

// yamlWalk gathers the settings of one document.
type yamlWalk struct {
	name     string
	seen     map[string]int // line of each key
	settings []Setting
}

func (w *yamlWalk) mapping(prefix string, node *yaml.Node, depth int) error {
	if node.Kind == yaml.ScalarNode && node.Tag == "!!null" && prefix == "" {
		return nil
	}
	if node.Kind != yaml.MappingNode {
		return fmt.Errorf("%s:%d: want a mapping of keys to values", w.name, node.Line)
	}
	if depth > yamlDepthMax {
		return fmt.Errorf("%s:%d: nested deeper than %d", w.name, node.Line, yamlDepthMax)
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, value := node.Content[i], node.Content[i+1]
		if key.Kind != yaml.ScalarNode || key.Value == "" || key.Tag == "!!merge" {
			return fmt.Errorf("%s:%d: a key must be plain text", w.name, key.Line)
		}
		if err := w.value(prefix+key.Value, value, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *yamlWalk) value(key string, node *yaml.Node, depth int) error {
	switch node.Kind {
	case yaml.MappingNode:
		return w.mapping(key+".", node, depth)
	case yaml.SequenceNode:
		items, err := w.items(key, node)
		if err != nil {
			return err
		}
		return w.add(key, strings.Join(items, ","), node.Line)
	case yaml.ScalarNode:
		if node.Tag == "!!null" {
			return w.add(key, "", node.Line)
		}
		return w.add(key, strings.TrimSpace(node.Value), node.Line)
	case yaml.AliasNode, yaml.DocumentNode:
	}
	return fmt.Errorf("%s:%d: %s: anchors are not supported", w.name, node.Line, key)
}

func (w *yamlWalk) items(key string, node *yaml.Node) ([]string, error) {
	items := make([]string, 0, len(node.Content))
	for _, item := range node.Content {
		if item.Kind != yaml.ScalarNode {
			return nil, fmt.Errorf("%s:%d: %s: list items must be plain values", w.name, item.Line, key)
		}
		items = append(items, strings.TrimSpace(item.Value))
	}
	return items, nil
}

func (w *yamlWalk) add(key, value string, line int) error {
	if first, twice := w.seen[key]; twice {
		return fmt.Errorf("%s:%d: %s is already set at line %d", w.name, line, key, first)
	}
	w.seen[key] = line
	w.settings = append(w.settings,
		Setting{Key: key, Value: value, Source: Source{Kind: SourceFile, Name: w.name, Line: line}})
	return nil
}
