package output

import (
	"bytes"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"
)

func TestControlCharactersAreEscaped(t *testing.T) {
	const name = "é\x1b]0;title\a\r\nforged\t\x7f\u009b\u202e"
	var table Rows
	table.Add(name, 1)
	for _, format := range []Format{Table, JSON, YAML} {
		var out bytes.Buffer
		if err := Print(&out, format, name, table); err != nil {
			t.Fatalf("%s: %v", format, err)
		}
		if text := out.String(); strings.ContainsAny(strings.TrimSuffix(text, "\n"), "\x1b\a\r\n\t\x7f\u009b\u202e") ||
			!strings.Contains(text, "é") {
			t.Errorf("%s: %q", format, text)
		}
		if format == Table {
			continue
		}
		var decoded string
		if err := yaml.Unmarshal(out.Bytes(), &decoded); err != nil || decoded != name {
			t.Errorf("%s decodes to %q, %v", format, decoded, err)
		}
	}
}

func TestShortRowsDoNotWidenColumns(t *testing.T) {
	table := Rows{Head: []string{"a", "b", "c"}}
	table.Add("x", "a long note")
	table.Add("é", 2, 3)
	var out strings.Builder
	if err := Print(&out, Table, nil, table); err != nil || out.String() != "A  B  C\nx  a long note\né  2  3\n" {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
