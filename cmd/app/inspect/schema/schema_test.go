package schema

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/avro"
)

const (
	addressAvro = `{"type":"record","name":"Address","namespace":"geo","fields":[{"name":"city","type":"string"}]}`
	orderAvro   = `{"type":"record","name":"Order","namespace":"shop","fields":[
		{"name":"id","type":"long"}, {"name":"paid","type":"boolean"}, {"name":"weight","type":"float"}, {"name":"rate","type":"double"},
		{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","SENT"]}}, {"name":"before","type":"State"},
		{"name":"to","type":"geo.Address"}, {"name":"from","type":["null","geo.Address"]}, {"name":"parent","type":["null","Order"]},
		{"name":"items","type":{"type":"array","items":"string"}}, {"name":"tags","type":{"type":"map","values":"int"}},
		{"name":"raw","type":"bytes"}, {"name":"hash","type":{"type":"fixed","name":"Hash","size":2}},
		{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}}, {"name":"day","type":{"type":"int","logicalType":"date"}}]}`
	orderProto = `syntax = "proto3"; package shop; import "geo/address.proto"; import "google/protobuf/timestamp.proto";
		import "google/protobuf/any.proto"; import "confluent/meta.proto";
		message Order { int32 order_id = 1 [(confluent.field_meta) = {doc: "x"}]; geo.Address to = 2; google.protobuf.Timestamp at = 3; Order parent = 4; google.protobuf.Any more = 5; }
		message Refund { message Line { string sku = 1; } }`
)

// The schema ids of testRegistry.
const (
	idAvro = iota + 1
	idProtobuf
	idJSON
	idDoubling
	idNulls
	idList
	idCycle
	idReadsFile
	idLarge
	idLongName
	idEndless
)

func testSchemas() map[string]map[string]any {
	refer := func(name, subject string) []any {
		return []any{map[string]any{"name": name, "subject": subject, "version": 1}}
	}
	id := func(id int) string { return fmt.Sprint("/schemas/ids/", id) }
	doubling := `{"type":"record","name":"R0","fields":[]}`
	for i := 1; i < 60; i++ {
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},{"name":"b","type":"R%d"}]}`,
			i, doubling, i-1)
	}
	return map[string]map[string]any{
		id(idAvro):      {"schema": orderAvro, "references": refer("geo.Address", "address")},
		id(idProtobuf):  {"schema": orderProto, "schemaType": "PROTOBUF", "references": refer("geo/address.proto", "geo/address.proto")},
		id(idJSON):      {"schema": "{}", "schemaType": "JSON"},
		id(idDoubling):  {"schema": doubling},
		id(idNulls):     {"schema": `{"type":"array","items":"null"}`},
		id(idList):      {"schema": `{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}`},
		id(idCycle):     {"schema": `import "a.proto";`, "schemaType": "PROTOBUF", "references": refer("a.proto", "cycle")},
		id(idReadsFile): {"schema": `import "/etc/passwd";`, "schemaType": "PROTOBUF"},
		id(idLarge):     {"schema": strings.Repeat(" ", schemaBytesMax) + `"int"`},
		id(idLongName): {
			"schema": `syntax = "proto3"; message M { int32 ` + strings.Repeat("a", 1000) + ` = 1; }`, "schemaType": "PROTOBUF",
		},
		id(idEndless): {"schema": `option (a) = ` + strings.Repeat("{a", 100_000), "schemaType": "PROTOBUF"},

		"/subjects/address/versions/1": {"schema": addressAvro},
		"/subjects/geo%2Faddress.proto/versions/1": {
			"schema": `syntax = "proto3"; package geo; message Address { string city = 1; }`, "schemaType": "PROTOBUF",
		},
		"/subjects/cycle/versions/1": {
			"schema": `import "a.proto";`, "schemaType": "PROTOBUF", "references": refer("a.proto", "cycle"),
		},
	}
}

// testRegistry accepts the password "secret". It counts the requests.
func testRegistry(t testing.TB, password string) (*Registry, *atomic.Int32) {
	schemas, requests := testSchemas(), new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if _, given, _ := r.BasicAuth(); given != "secret" {
			http.Error(w, "wrong password "+given, http.StatusUnauthorized)
		} else if found := schemas[r.URL.EscapedPath()]; found == nil || json.NewEncoder(w).Encode(found) != nil {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	r, err := NewRegistry(strings.Replace(server.URL, "//", "//user:"+password+"@", 1))
	if err != nil {
		t.Fatal(err)
	}
	return r, requests
}

func framed(id uint32, payload string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, id), payload...)
}

// avroOrder is encoded by the library, so it checks our decoder.
func avroOrder(t testing.TB) string {
	var cache avro.SchemaCache
	_, err := cache.Parse(addressAvro)
	order, orderErr := cache.Parse(orderAvro)
	if err := errors.Join(err, orderErr); err != nil {
		t.Fatal(err)
	}
	payload, err := order.Encode(map[string]any{
		"id": -7, "paid": true, "weight": float32(0.1), "rate": 2.5,
		"state": "SENT", "before": "NEW", "to": map[string]any{"city": "Köln <\"\n"},
		"from": map[string]any{"city": "Oslo"}, "parent": nil, "items": []string{"a", "b"},
		"tags": map[string]int{"x": 1}, "raw": []byte{0xff}, "hash": []byte("hi"),
		"total": big.NewRat(-1234, 100), "at": time.UnixMilli(1500), "day": time.Unix(24*60*60, 0).UTC(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(payload)
}

const protobufOrder = "\x00" + "\x08\x07" + "\x12\x06\x0a\x04Oslo" +
	"\x1a\x02\x08\x01" + "\x2a\x14\x0a\x0dx/geo.Address\x12\x03\x0a\x01a"

func TestPayloadsDecodeWithReferencesAndMessageIndexes(t *testing.T) {
	t.Parallel()
	r, requests := testRegistry(t, "secret")
	for _, c := range []struct {
		data []byte
		want string
	}{
		{framed(idAvro, avroOrder(t)), `Avro shop.Order {"id":-7,"paid":true,"weight":0.1,"rate":2.5,"state":"SENT","before":"NEW","to":{"city":"Köln <\"\n"},` +
			`"from":{"city":"Oslo"},"parent":null,"items":["a","b"],"tags":{"x":1},"raw":"/w==","hash":"aGk=","total":-12.34,"at":"1970-01-01T00:00:01.5Z","day":"1970-01-02"}`},
		{framed(idNulls, "\x03\x00\x02\x00"), `Avro  [null,null,null]`}, // a block with a size, and one without
		{framed(idProtobuf, protobufOrder), `Protobuf shop.Order {"order_id":7,"to":{"city":"Oslo"},"at":"1970-01-01T00:00:01Z","more":{"@type":"x/geo.Address","city":"a"}}`},
		{framed(idProtobuf, "\x04\x02\x00"+"\x0a\x01a"), `Protobuf shop.Refund.Line {"sku":"a"}`},
		{framed(idJSON, `{"a":1}`), `JSON  {"a":1}`},
	} {
		d, err := r.Decode(t.Context(), c.data, 1<<20)
		if got := fmt.Sprintf("%s %s %s", d.Format, d.Name, d.JSON); err != nil || got != c.want {
			t.Errorf("got  %s\nwant %s\n%v", got, c.want, err)
		}
	}
	if n := requests.Load(); n != 6 {
		t.Errorf("4 schemas and 2 references took %d requests", n)
	}
	for _, data := range []string{"", "plain text", "\x00\x00\x00\x00\x00\x00\x00\x07"} {
		if d, err := r.Decode(t.Context(), []byte(data), 100); d != nil || err != nil {
			t.Errorf("%q decodes to %v, %v", data, d, err)
		}
	}
}

func TestHostilePayloadsAndSchemasGetAnError(t *testing.T) {
	t.Parallel()
	r, _ := testRegistry(t, "secret")
	nested := []byte{}
	for range 2 * depthMax {
		nested = append(binary.AppendUvarint([]byte{0x22}, uint64(len(nested))), nested...)
	}
	for _, c := range []struct {
		data []byte
		want string
	}{
		{framed(idDoubling, ""), "too large"},
		{framed(idNulls, string(binary.AppendVarint(nil, 1<<62))), "too large"},
		{framed(idList, strings.Repeat("\x02", 1<<20)), "too large"},
		{framed(idList, "\x04"), "alternative 2 of 2"},
		{framed(idAvro, avroOrder(t)[:20]), "bytes left"},
		{framed(idAvro, avroOrder(t)+"x"), "1 bytes follow"},
		{framed(idProtobuf, "\x02\x04"), "no message with the index 2"},
		{framed(idProtobuf, string(binary.AppendVarint(nil, 1<<62))), "indexes end early"},
		{framed(idProtobuf, "\x00"+string(nested)), "recursion"},
		{framed(idProtobuf, "\x00"+strings.Repeat("\x22\x00", protobufBytesMax)), "limit for Protobuf"},
		{framed(idJSON, "{"), "not valid JSON"},
		{framed(idCycle, "\x00"), "cycle"},
		{framed(idReadsFile, "\x00"), "does not exist"},
		{framed(idLarge, "\x00"), "more than 512 KiB"},
		{framed(idLongName, "\x00"), "more than 160 bytes"},
		{framed(idEndless, "\x00"), "brackets"},
		{framed(999, "\x00"), "404 Not Found"},
	} {
		d, err := r.Decode(t.Context(), c.data, 64<<10)
		if err == nil || errors.Is(err, ErrUnavailable) || d.JSON != nil || !strings.Contains(d.Error, c.want) {
			t.Errorf("%.20q: got %.300v, want the error %q", c.data, d, c.want)
		}
	}
}

func TestNoErrorShowsThePassword(t *testing.T) {
	t.Parallel()
	r, requests := testRegistry(t, "hunter2")
	closed, err := NewRegistry("http://user:hunter2@127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	for id, r := range []*Registry{r, r, closed} {
		d, err := r.Decode(t.Context(), framed(uint32(id+1), ""), 100)
		if !errors.Is(err, ErrUnavailable) || strings.Contains(d.Error+err.Error(), "hunter2") {
			t.Errorf("got %v", err)
		}
	}
	if n := requests.Load(); n != 1 {
		t.Errorf("a registry that is unavailable got %d requests", n)
	}
	for _, address := range []string{
		"user:hunter2@host", "http://user:hunter2%@host", "http://user:1/hunter2@host", "http://user:1#hunter2@host",
	} {
		if _, err := NewRegistry(address); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", address, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	r, _ := testRegistry(f, "secret")
	f.Add(byte(idAvro), []byte(avroOrder(f)))
	f.Add(byte(idProtobuf), []byte(protobufOrder))
	f.Add(byte(idList), bytes.Repeat([]byte{2}, 50))
	f.Fuzz(func(t *testing.T, id byte, payload []byte) {
		const limit = 4 << 10
		d, err := r.Decode(t.Context(), framed(uint32(max(1, id%(idList+1))), string(payload)), limit)
		if err == nil && (!json.Valid(d.JSON) || len(d.JSON) > limit) || err != nil && d.JSON != nil {
			t.Errorf("got %s, %v", d.JSON, err)
		}
	})
}
