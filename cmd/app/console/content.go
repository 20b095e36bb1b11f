package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	// contentLineBytes is how much of a key or value fits one line of a list.
	contentLineBytes = 200
	// hexGrowth is the size of a hex dump for each byte.
	hexGrowth = 5
	// headerShare is how much smaller the body of a header is than that of a value.
	headerShare = 40
	// indentMax keeps deeply nested JSON readable.
	indentMax = 20
)

// content is a key, a value or a header as a page shows it.
type content struct {
	// Kind is "null", "empty", "JSON", "text", "hex", or the format of a schema.
	Kind string
	// Bytes is the size in the record.
	Bytes int
	Line  string
	Body  template.HTML
	// Cut is set if Body lacks the end.
	Cut bool
	// Note names the schema, or says why it was not used.
	Note string
}

// contentStyle says how to show bytes.
type contentStyle struct {
	// as is "text", "hex", or empty to choose by the bytes.
	as string
	// bodyBytes limits the text of a body.
	bodyBytes   int
	hasRegistry bool
}

// of formats data, which is the beginning of size bytes.
func (s contentStyle) of(data []byte, size int, decoded *schema.Decoded) content {
	c := content{Bytes: size, Cut: len(data) < size}
	if s.as == "" {
		c.Note = s.schemaNote(data, decoded)
	}
	switch {
	case data == nil:
		return content{Kind: "null"}
	case size == 0:
		return content{Kind: "empty"}
	case s.as == "" && decoded != nil && decoded.JSON != nil:
		c.Kind, data = decoded.Format, decoded.JSON
		c.Body, c.Cut = indentJSON(data, s.bodyBytes)
	case s.as == "" && isText(data) && isJSON(data, c.Cut):
		body, cut := indentJSON(data, s.bodyBytes)
		c.Kind, c.Body, c.Cut = "JSON", body, cut || c.Cut
	case s.as == "text" || s.as == "" && isText(data):
		head := records.Head(data, s.bodyBytes)
		c.Kind, c.Body, c.Cut = "text", escapeText(head), len(head) < size
	default:
		head := data[:min(len(data), s.bodyBytes/hexGrowth&^15)]
		c.Kind, c.Body, c.Cut = "hex", escapeText([]byte(hex.Dump(head))), len(head) < size
		data = fmt.Appendf(nil, "% x", data[:min(len(data), contentLineBytes)])
	}
	head := records.Head(data, contentLineBytes)
	if c.Line = human.Printable(strings.Join(strings.Fields(string(head)), " ")); len(head) < len(data) {
		c.Line += "…"
	}
	return c
}

func (s contentStyle) schemaNote(data []byte, decoded *schema.Decoded) string {
	id, ok := schema.IDOf(data)
	switch {
	case !ok:
		return ""
	case !s.hasRegistry:
		return fmt.Sprintf("may have schema %d; `skiff console --schema-registry URL` decodes Avro and Protobuf", id)
	case decoded == nil:
		return fmt.Sprintf("schema %d, not decoded: it is too large for this page", id)
	case decoded.JSON == nil:
		return "not decoded: " + decoded.Error
	}
	return strings.TrimSuffix(fmt.Sprintf("schema %d, %.200s", id, decoded.Name), ", ")
}

// isText reports whether data is UTF-8 without the control characters that are typical of binary formats.
func isText(data []byte) bool {
	return utf8.Valid(data) &&
		!bytes.ContainsFunc(data, func(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r\x1b", r) })
}

// isJSON reports whether data is an object or an array, or the beginning of one if it is cut.
func isJSON(data []byte, cut bool) bool {
	if data = bytes.TrimSpace(data); len(data) == 0 || data[0] != '{' && data[0] != '[' {
		return false
	}
	if cut {
		return errors.Is(json.NewDecoder(bytes.NewReader(data)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
	}
	return json.Valid(data)
}

// escapeText escapes markup, and the characters that hide or reorder text.
func escapeText(text []byte) template.HTML {
	return template.HTML(template.HTMLEscapeString(human.PrintableText(string(text))))
}

// indentJSON formats JSON, or its beginning, up to about limit bytes. Unlike json.Indent it can stop, which matters
// because the indentation grows with the square of the depth. It marks the names of fields.
func indentJSON(data []byte, limit int) (_ template.HTML, cut bool) {
	var out strings.Builder
	depth := 0
	newLine := func() { out.WriteString("\n" + strings.Repeat("  ", min(max(depth, 0), indentMax))) }
	for data = bytes.TrimSpace(data); len(data) > 0 && out.Len() < limit && !cut; {
		token := data[:jsonTokenBytes(data)]
		data = bytes.TrimLeft(data[len(token):], " \t\r\n")
		head := records.Head(token, limit-out.Len())
		cut = len(head) < len(token)
		switch text := string(escapeText(head)); {
		case text == "{" || text == "[":
			out.WriteString(text)
			depth++
			newLine()
		case text == "}" || text == "]":
			depth--
			newLine()
			out.WriteString(text)
		case text == ",":
			out.WriteString(text)
			newLine()
		case text == ":":
			out.WriteString(": ")
		case bytes.HasPrefix(data, []byte(":")):
			out.WriteString("<b>" + text + "</b>")
		default:
			out.WriteString(text)
		}
	}
	return template.HTML(out.String()), cut || len(data) > 0
}

// jsonTokenBytes returns the length of the first token. An empty object or array is one token.
func jsonTokenBytes(data []byte) int {
	if bytes.HasPrefix(data, []byte("{}")) || bytes.HasPrefix(data, []byte("[]")) {
		return 2
	}
	if data[0] != '"' {
		if end := bytes.IndexAny(data, "{}[],: \t\r\n"); end >= 0 {
			return max(end, 1)
		}
		return len(data)
	}
	for i := 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(data)
}

// shownRecord is a record as a page shows it.
type shownRecord struct {
	records.Excerpt
	Time                 time.Time
	Today                bool
	ShownKey, ShownValue content
	ShownHeaders         [][2]content
	// Searchable is the key, if the search form can hold it.
	Searchable string
}

func (s contentStyle) record(e records.Excerpt) shownRecord {
	shown := shownRecord{Excerpt: e, Time: timeOf(e.TimestampMs), ShownValue: s.of(e.Value, e.ValueBytes, e.ValueDecoded)}
	shown.Today = shown.Time.Truncate(day).Equal(time.Now().Truncate(day))
	shown.ShownKey = s.of(e.Key, e.KeyBytes, e.KeyDecoded)
	for _, h := range e.Headers {
		value := contentStyle{as: s.as, bodyBytes: s.bodyBytes / headerShare}.of(h.Value, len(h.Value), nil)
		if min(len(h.Value), s.bodyBytes/headerShare) <= contentLineBytes {
			value.Body = "" // the line has as much
		}
		shown.ShownHeaders = append(shown.ShownHeaders, [2]content{contentStyle{}.of(h.Key, len(h.Key), nil), value})
	}
	if len(e.Key) == e.KeyBytes && e.KeyBytes <= contentLineBytes {
		shown.Searchable = keyParameter(e.Key)
	}
	return shown
}
