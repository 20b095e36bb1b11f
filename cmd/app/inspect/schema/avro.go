package schema

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/avro"
)

// decimalBytesMax and decimalScaleMax limit the arithmetic for a decimal. A larger one is shown as its bytes.
const decimalBytesMax, decimalScaleMax = 64, 200

// avroType is a node of a schema. References to named types are resolved, so types can form cycles.
type avroType struct {
	kind, logical, name string
	size, scale         int
	// labels are the field names or the symbols, as JSON strings.
	labels [][]byte
	// children are the types of the fields, the branches, or the one element type.
	children []*avroType
}

func compileAvro(sources []source) (compiled, error) {
	var cache avro.SchemaCache
	var parsed *avro.Schema
	for _, s := range sources {
		text, err := screenAvro(s.Text)
		if err == nil {
			parsed, err = cache.Parse(text, avro.WithLaxNames(nil))
		}
		if err != nil {
			return compiled{}, err
		}
	}
	root := resolveAvro(parsed.Root(), "", map[string]*avroType{})
	return compiled{format: "Avro", decode: func(payload []byte, limit int) (string, []byte, error) {
		d := &avroDecoder{rest: payload, limit: limit}
		if d.value(root, 0); d.err == nil && len(d.rest) > 0 {
			d.err = fmt.Errorf("%d bytes follow the value", len(d.rest))
		}
		return root.name, d.out, d.err
	}}, nil
}

func resolveAvro(n *avro.SchemaNode, namespace string, named map[string]*avroType) *avroType {
	t := &avroType{kind: n.Type, logical: n.LogicalType, size: n.Size, scale: n.Scale}
	switch n.Type {
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string":
	case "record", "error", "enum", "fixed":
		if t.name = n.Name; n.Namespace != "" && !strings.Contains(n.Name, ".") {
			t.name = n.Namespace + "." + n.Name
		}
		named[t.name], namespace = t, t.name[:max(0, strings.LastIndex(t.name, "."))]
	case "array":
		t.children = append(t.children, resolveAvro(n.Items, namespace, named))
	case "map":
		t.children = append(t.children, resolveAvro(n.Values, namespace, named))
	case "union":
		for i := range n.Branches {
			t.children = append(t.children, resolveAvro(&n.Branches[i], namespace, named))
		}
	default:
		return cmp.Or(named[namespace+"."+n.Type], named[n.Type], t)
	}
	if n.Type == "enum" {
		for _, symbol := range n.Symbols {
			t.labels = append(t.labels, AppendString(nil, []byte(symbol)))
		}
	} else if n.Type == "record" || n.Type == "error" {
		for i, f := range n.Fields {
			t.labels, t.children = append(t.labels, AppendString(nil, []byte(f.Name))), append(t.children,
				resolveAvro(&n.Fields[i].Type, namespace, named))
		}
	}
	return t
}

// avroDecoder converts Avro's binary encoding to JSON. Each step writes output, so the limit of the output also limits
// the time. The library builds the whole value first, and a few bytes can encode billions of empty records.
type avroDecoder struct {
	rest, out []byte
	limit     int
	// err is the first error. After it, the methods return zero values.
	err error
}

func (d *avroDecoder) fail(err error) { d.err, d.rest = cmp.Or(d.err, err), nil }

func (d *avroDecoder) long() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.fail(errors.New("the payload ends early, or has an invalid number"))
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *avroDecoder) take(n int64) []byte {
	if n < 0 || n > int64(len(d.rest)) {
		d.fail(fmt.Errorf("the payload has %d bytes left, want %d", len(d.rest), n))
	} else if n > int64(d.limit) {
		d.fail(errTooLarge)
	}
	if d.err != nil {
		return make([]byte, 8) // enough for each fixed-size number
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

// index reads the number of a union's branch or an enum's symbol.
func (d *avroDecoder) index(count int) (int64, bool) {
	i := d.long()
	if i < 0 || i >= int64(count) {
		d.fail(fmt.Errorf("the payload selects alternative %d of %d", i, count))
	}
	return i, d.err == nil
}

func (d *avroDecoder) value(t *avroType, depth int) {
	if len(d.out) > d.limit || depth > depthMax {
		d.fail(errTooLarge)
	}
	if d.err != nil {
		return
	}
	switch t.kind {
	case "null":
		d.out = append(d.out, "null"...)
	case "boolean":
		d.out = strconv.AppendBool(d.out, d.take(1)[0] != 0)
	case "int", "long":
		d.number(t.logical, d.long())
	case "float":
		d.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(d.take(4)))), 32)
	case "double":
		d.float(math.Float64frombits(binary.LittleEndian.Uint64(d.take(8))), 64)
	case "string":
		d.out = AppendString(d.out, d.take(d.long()))
	case "bytes":
		d.bytes(t, d.take(d.long()))
	case "fixed":
		d.bytes(t, d.take(int64(t.size)))
	case "enum":
		if i, ok := d.index(len(t.labels)); ok {
			d.out = append(d.out, t.labels[i]...)
		}
	case "union":
		if i, ok := d.index(len(t.children)); ok {
			d.value(t.children[i], depth+1)
		}
	case "record", "error":
		d.record(t, depth+1)
	case "array":
		d.blocks(t, "[]", depth+1)
	case "map":
		d.blocks(t, "{}", depth+1)
	default:
		d.fail(fmt.Errorf("the schema has the unknown type %q", t.kind))
	}
}

func (d *avroDecoder) record(t *avroType, depth int) {
	d.out = append(d.out, '{')
	for i := 0; i < len(t.children) && d.err == nil; i++ {
		if i > 0 {
			d.out = append(d.out, ',')
		}
		d.out = append(append(d.out, t.labels[i]...), ':')
		d.value(t.children[i], depth)
	}
	d.out = append(d.out, '}')
}

// blocks decodes an array or a map.
func (d *avroDecoder) blocks(t *avroType, brackets string, depth int) {
	d.out = append(d.out, brackets[0])
	first := len(d.out)
	for count := d.long(); count != 0; count = d.long() {
		if count < 0 {
			count = -count
			d.long() // the size of the block
		}
		for ; count > 0 && d.err == nil; count-- {
			if len(d.out) > first {
				d.out = append(d.out, ',')
			}
			if t.kind == "map" {
				d.out = append(AppendString(d.out, d.take(d.long())), ':')
			}
			d.value(t.children[0], depth)
		}
	}
	d.out = append(d.out, brackets[1])
}

func (d *avroDecoder) number(logical string, n int64) {
	var at time.Time
	layout := time.RFC3339Nano
	switch logical {
	case "date":
		at, layout = time.Unix(int64(int32(n))*24*60*60, 0), time.DateOnly
	case "timestamp-millis":
		at = time.UnixMilli(n)
	case "timestamp-micros":
		at = time.UnixMicro(n)
	case "timestamp-nanos":
		at = time.Unix(0, n)
	default:
		d.out = strconv.AppendInt(d.out, n, 10)
		return
	}
	d.out = strconv.AppendQuote(d.out, at.UTC().Format(layout))
}

// float writes NaN and the infinities as strings, because JSON has no such numbers.
func (d *avroDecoder) float(f float64, bits int) {
	text := strconv.FormatFloat(f, 'g', -1, bits)
	if math.IsNaN(f) || math.IsInf(f, 0) {
		text = strconv.Quote(text)
	}
	d.out = append(d.out, text...)
}

// bytes writes base64, as Protobuf's JSON form does.
func (d *avroDecoder) bytes(t *avroType, b []byte) {
	if t.logical == "decimal" && len(b) <= decimalBytesMax && t.scale >= 0 && t.scale <= decimalScaleMax {
		d.out = append(d.out, avro.RatFromBytes(b, t.scale).FloatString(t.scale)...)
		return
	}
	d.out = append(base64.StdEncoding.AppendEncode(append(d.out, '"'), b), '"')
}

// AppendString appends text as a JSON string.
// It replaces invalid UTF-8, and unlike package json does not escape markup.
func AppendString(out, text []byte) []byte {
	if !utf8.Valid(text) {
		text = bytes.ToValidUTF8(text, []byte("\uFFFD"))
	}
	out = append(slices.Grow(out, len(text)+2), '"')
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			out = append(out, '\\', c)
		case c == '\n':
			out = append(out, `\n`...)
		case c < ' ':
			out = fmt.Appendf(out, `\u%04x`, c)
		default:
			out = append(out, c)
		}
	}
	return append(out, '"')
}
