// Package output prints what a command shows: its result as a table, JSON or YAML, and its progress.
package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/exit"
)

// Format is the value of the --output flag.
type Format string

// The formats.
const (
	Table Format = "table" // fits [Columns]
	Wide  Format = "wide"  // all columns, and one line for each row
	JSON  Format = "json"
	YAML  Format = "yaml"
)

// String implements pflag.Value.
func (f *Format) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *Format) Type() string { return "table|wide|json|yaml" }

// Set implements pflag.Value.
func (f *Format) Set(s string) error {
	switch Format(s) {
	case Table, Wide, JSON, YAML:
		*f = Format(s)
		return nil
	}
	return fmt.Errorf("want table, wide, json or yaml")
}

// IsTable reports whether the format is for people, and not for programs.
func (f Format) IsTable() bool { return f == Table || f == Wide }

// Print writes value if the format is JSON or YAML, and table otherwise. It escapes control characters.
func Print(w io.Writer, f Format, value any, table Rows) error {
	var err error
	switch f {
	case JSON:
		encoder := json.NewEncoder(Escape(w))
		encoder.SetIndent("", "  ")
		err = encoder.Encode(value)
	case YAML:
		err = printYAML(w, value)
	case Table:
		columns := width(w)
		err = table.narrow(columns).write(w, columns)
	case Wide:
		err = table.write(w, math.MaxInt)
	}
	if err != nil {
		return exit.Failed("", "print: %v", err)
	}
	return nil
}

// printYAML converts through JSON, so that both formats use the json struct tags.
func printYAML(w io.Writer, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	var plain yaml.Node
	if err := yaml.Unmarshal([]byte(human.Printable(string(data))), &plain); err != nil {
		return err
	}
	blockStyle(&plain)
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := encoder.Encode(&plain); err != nil {
		return err
	}
	if err := encoder.Close(); err != nil {
		return err
	}
	_, err = text.WriteTo(Escape(w))
	return err
}

// yaml11Scalar matches the words that YAML 1.1 reads as booleans and as numbers in base 60. Python's parser does that.
var yaml11Scalar = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|[-+]?\d[\d_]*(:[0-5]?\d)+(\.\d*)?)$`)

// blockStyle replaces JSON's braces and quotes with YAML's block style. Escapes and ambiguous words keep their quotes.
func blockStyle(n *yaml.Node) {
	if len(n.Content) > 0 {
		n.Style &^= yaml.FlowStyle
	}
	if n.Kind == yaml.ScalarNode && human.Printable(n.Value) == n.Value && !yaml11Scalar.MatchString(n.Value) {
		n.Style = 0
	}
	for _, child := range n.Content {
		blockStyle(child)
	}
}

// Escape returns a writer that applies [human.Printable] to each line. Each Write must contain whole characters.
func Escape(w io.Writer) io.Writer { return escaper{w} }

type escaper struct{ w io.Writer }

func (e escaper) Write(p []byte) (int, error) {
	lines := strings.Split(string(p), "\n")
	for i, line := range lines {
		lines[i] = human.Printable(line)
	}
	if _, err := io.WriteString(e.w, strings.Join(lines, "\n")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// linksMax bounds a chain of symbolic links, as Linux does.
const linksMax = 40

// Target follows symbolic links and returns the path that an output file should be renamed to. It rejects devices,
// pipes and directories, because the rename would replace them. For example, root could destroy /dev/null.
func Target(path string) (string, error) {
	at := path
	for range linksMax {
		info, err := os.Lstat(at)
		switch {
		case os.IsNotExist(err):
			return at, nil
		case err != nil:
			return "", exit.Failed("choose another file name", "%v", err)
		case info.Mode().IsRegular():
			return at, nil
		case info.Mode()&fs.ModeSymlink == 0:
			return "", exit.Usage("choose a regular file or a new name", "%s is not a regular file (%s)", path, info.Mode())
		}
		link, err := os.Readlink(at)
		if err != nil {
			return "", exit.Failed("choose another file name", "%v", err)
		}
		if !filepath.IsAbs(link) {
			// Not filepath.Join, which resolves ".." wrongly after a symbolic link.
			link = filepath.Dir(at) + string(filepath.Separator) + link
		}
		at = link
	}
	return "", exit.Usage("choose another file name", "%s: too many levels of symbolic links", path)
}
