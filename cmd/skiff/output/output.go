// Package output prints command results as a table, JSON or YAML.
package output

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// Format is the value of the --output flag.
type Format string

// The formats.
const (
	Table Format = "table"
	JSON  Format = "json"
	YAML  Format = "yaml"
)

// String implements pflag.Value.
func (f *Format) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *Format) Type() string { return "table|json|yaml" }

// Set implements pflag.Value.
func (f *Format) Set(s string) error {
	switch Format(s) {
	case Table, JSON, YAML:
		*f = Format(s)
		return nil
	}
	return fmt.Errorf("want table, json or yaml")
}

// Rows is a result as a table.
type Rows struct {
	// Head holds the column names. It may be empty.
	Head []string
	// Lines are the rows. A row may have fewer cells than Head; its last cell then spans the remaining columns.
	Lines [][]string
}

// Add appends a row. Cells are formatted with %v, and empty cells become "-".
func (r *Rows) Add(cells ...any) {
	line := make([]string, len(cells))
	for i, c := range cells {
		line[i] = fmt.Sprint(c)
		if line[i] == "" {
			line[i] = "-"
		}
	}
	r.Lines = append(r.Lines, line)
}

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
		err = table.write(w)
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
	if err := yaml.Unmarshal([]byte(config.Printable(string(data))), &plain); err != nil {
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

// blockStyle replaces JSON's braces and quotes with YAML's block style.
func blockStyle(n *yaml.Node) {
	if len(n.Content) > 0 {
		n.Style &^= yaml.FlowStyle
	}
	if n.Kind == yaml.ScalarNode && config.Printable(n.Value) == n.Value { // escapes need their quotes
		n.Style = 0
	}
	for _, child := range n.Content {
		blockStyle(child)
	}
}

// write prints the table with two spaces between columns. It does not use text/tabwriter, which aligns the rows above
// and below a short row independently.
func (r Rows) write(w io.Writer) error {
	rows := r.Lines
	if len(r.Head) > 0 {
		head := make([]string, len(r.Head))
		for i, name := range r.Head {
			head[i] = strings.ToUpper(name)
		}
		rows = append([][]string{head}, rows...)
	}
	widths := make(map[int]int)
	for _, row := range rows {
		for i := range len(row) - 1 {
			widths[i] = max(widths[i], utf8.RuneCountInString(config.Printable(row[i])))
		}
	}
	out := bufio.NewWriter(w)
	for _, row := range rows {
		for i, cell := range row {
			if i == len(row)-1 {
				fmt.Fprintln(out, config.Printable(cell))
			} else {
				fmt.Fprintf(out, "%-*s  ", widths[i], config.Printable(cell))
			}
		}
	}
	return out.Flush()
}

// Escape returns a writer that applies [config.Printable] to each line. Each Write must contain whole characters.
func Escape(w io.Writer) io.Writer { return escaper{w} }

type escaper struct{ w io.Writer }

func (e escaper) Write(p []byte) (int, error) {
	lines := strings.Split(string(p), "\n")
	for i, line := range lines {
		lines[i] = config.Printable(line)
	}
	if _, err := io.WriteString(e.w, strings.Join(lines, "\n")); err != nil {
		return 0, err
	}
	return len(p), nil
}
