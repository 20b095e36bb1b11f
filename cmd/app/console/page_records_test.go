package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
	"github.com/skiffmq/skiff/fsm/access"
)

func (s *site) writeRecords(list ...*kgo.Record) {
	s.t.Helper()
	cl := s.cluster.Client(kgo.DefaultProduceTopic("orders"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(11<<20))
	for _, r := range list {
		if err := cl.ProduceSync(s.t.Context(), r).FirstErr(); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
}

// hasAtOnce checks the status and the text of a single request.
func (s *site) hasAtOnce(path string, status int, texts ...string) response {
	s.t.Helper()
	r := s.get(path)
	for _, text := range texts {
		if r.Status != status || !strings.Contains(r.Text, text) {
			s.t.Errorf("%s: want status %d with %q, got %d: %.2000s", path, status, text, r.Status, r.Text)
		}
	}
	return r
}

func TestRecordsAreListedAndFoundByKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.createTopic("orders", 3, 1)
		const path = "/topics/orders/records"
		s.hasAtOnce(path, http.StatusOK, "No records.", "skiff topic produce orders")
		var list []*kgo.Record
		for i := range 60 {
			list = append(list, kgo.KeyStringRecord(fmt.Sprint("order-", i), fmt.Sprintf(`{"id":%d}`, i)))
		}
		s.writeRecords(list...)
		first := s.hasAtOnce(path, http.StatusOK, "50 records, newest first.",
			"The next pages have 10 older offsets.", `{ "id": 59 }`)
		older := regexp.MustCompile(`href="([^"]*)" rel="next"`).FindStringSubmatch(first.Body)
		s.hasAtOnce(html.UnescapeString(older[1]), http.StatusOK, "10 records", "There are no more.", `{ "id": 0 }`)
		s.hasAtOnce(path+"?key=order-7", http.StatusOK, "1 matching record.", `{ "id": 7 }`,
			fmt.Sprint("began with partition ", list[7].Partition), "--key order-7")
		s.hasAtOnce(path+"?key=order", http.StatusOK, "No record matches.",
			"covered 60 of 60 offsets", "anywhere in keys and values")
		s.hasAtOnce(path+"?text=r-5", http.StatusOK, "11 matching records.")
		var page records.Page
		s.json(path+"?from="+inspect.TimeText(list[57].Timestamp.UnixMilli()), &page)
		if len(page.Records) != 3 || string(page.Records[0].Key) != "order-57" {
			t.Errorf("got %+v", page)
		}
		for query, text := range map[string]string{
			"from=soon": "not a time", "from=999": "out of range",
			"partition=3": "no partition", "cursor=x": "cursor", "key=hex:0": "not valid hex",
		} {
			s.hasAtOnce(path+"?"+query, http.StatusOK, text, "Key equals")
		}
		s.hasAtOnce("/topics/typo/records", http.StatusNotFound, "does not exist")
		s.hasAtOnce(path+"/0/999", http.StatusNotFound, "orders-0 has no record at offset 999")
		past := s.hasAtOnce(fmt.Sprint(path, "?at=", s.offset()), http.StatusOK, "written since this moment")
		if strings.Contains(past.Text, "order-59") {
			t.Error("the past shows the records of the present")
		}
		groups, err := kadm.NewClient(s.kafka).ListGroups(t.Context())
		if err != nil || len(groups) > 0 || !strings.Contains(first.Body, `data-refresh="never"`) {
			t.Errorf("the page refreshes, or has left the groups %v: %v", groups, err)
		}
		s.cluster.Crash(s.cluster.Leader("orders", (list[7].Partition+1)%3))
		s.await(path, fmt.Sprintf("Partition %d cannot be read: there is no leader", (list[7].Partition+1)%3), "order-7")
	})
}

func TestHostileRecordsDoNotHurtThePage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		s.cluster.CreateTopic("orders", 1, 1, map[string]*string{"max.message.bytes": new("11000000")})
		s.offset()
		const markup = `<script>alert("x")</script>`
		large := bytes.Repeat([]byte("<html>\"'é"), 1<<20)
		s.writeRecords(
			&kgo.Record{Key: []byte(markup), Value: []byte(`{"<img src=x onerror=a>":"` + "\u202e" +
				`</pre>"}`), Headers: []kgo.RecordHeader{{Key: markup, Value: []byte("\xff")}}},
			&kgo.Record{Key: []byte{0, 0xff}, Value: large},
			&kgo.Record{Key: []byte{}, Value: []byte(strings.Repeat("[", 9000) +
				strings.Repeat("]", 9000)), Headers: make([]kgo.RecordHeader, 5000)},
			&kgo.Record{Key: []byte("gone"), Headers: []kgo.RecordHeader{
				{Key: "trace", Value: []byte(strings.Repeat("frame\n", 100) + "main")},
			}},
		)
		const path = "/topics/orders/records"
		for page, text := range map[string]string{
			"": markup, "?as=hex": "3c 73 63 72", "?key=hex:00ff": "1 matching record", "?key=hex:": "1 matching record",
			"/0/0": `\u202e</pre>`, "/0/1": "The download has all 10.0 MiB",
			"/0/2": "first 100 of 5,000 headers", "/0/3": "tombstone", "/0/3?as=text": "frame main",
		} {
			r := s.hasAtOnce(path+page, http.StatusOK, text)
			if len(r.Body) > 1<<20 || strings.Contains(r.Body, "<img") || strings.Contains(r.Body, "\u202e") {
				t.Errorf("%s has %d bytes, or text that is not escaped", page, len(r.Body))
			}
		}
		var twin records.Excerpt
		if s.json(path+"/0/1", &twin); !twin.Truncated ||
			twin.ValueBytes != len(large) || !bytes.HasPrefix(large, twin.Value) {
			t.Errorf("the twin has %d of %d bytes", len(twin.Value), twin.ValueBytes)
		}
		r := s.get(path + "/0/1/value")
		if h := r.Header; r.Body != string(large) || h.Get("Content-Type") != "application/octet-stream" ||
			h.Get("X-Content-Type-Options") != "nosniff" ||
			!strings.HasPrefix(h.Get("Content-Disposition"), "attachment") ||
			!strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
			t.Errorf("the download has %d bytes and %v", len(r.Body), h)
		}
		s.hasAtOnce(path+"/0/3/value", http.StatusNotFound, "has no value")
		for range recordReadsMax {
			s.console.recordReads <- struct{}{}
		}
		s.hasAtOnce(path, http.StatusServiceUnavailable, "busy")
	})
}

// The other user's cluster has no broker to reach, so any record on the page would come from the console's connection.
func TestRecordsAreReadOnlyWithTheClusterOfTheUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
			cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true}
		}), nil)
		s.createTopic("orders", 1, 1)
		s.writeRecords(kgo.StringRecord("confidential"))
		other := inspect.New(inspect.Config{
			Brokers: []string{"nowhere:9092"}, Dial: s.cluster.Quorum.Net.Host("console").Dial, Timeout: time.Second,
		})
		defer other.Close()
		for _, page := range []string{"", "?format=json", "/0/0", "/0/0/value"} {
			path, w := "/topics/orders/records"+page, httptest.NewRecorder()
			own := s.get(path)
			s.console.ServeHTTP(w,
				httptest.NewRequestWithContext(withUser(t.Context(), user{Name: "eve", Cluster: other}), http.MethodGet, path, nil))
			if !strings.Contains(own.Body, "confidential") ||
				strings.Contains(w.Body.String(), "confidential") || w.Code == http.StatusOK {
				t.Errorf("%s: status %d for the console, and %d for the other user", path, own.Status, w.Code)
			}
		}
		onlyDescribe := kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:ANONYMOUS").Operations(kadm.OpDescribe)
		if _, err := kadm.NewClient(s.kafka).CreateACLs(t.Context(), onlyDescribe); err != nil {
			t.Fatal(err)
		}
		for _, page := range []string{"", "/0/0", "/0/0/value"} {
			s.hasAtOnce("/topics/orders/records"+page, http.StatusForbidden, "may not read the records of orders")
		}
	})
}

func TestContentSaysWhetherItWasDecoded(t *testing.T) {
	data := []byte("\x00\x00\x00\x00\x07\x02")
	for want, got := range map[string]content{
		"Avro schema 7, shop.Order {\"id\":1}": contentStyle{hasRegistry: true}.of(data,
			6, &schema.Decoded{Format: "Avro", Name: "shop.Order", JSON: []byte(`{"id":1}`)}),
		"hex not decoded: 404 00 00": contentStyle{hasRegistry: true}.of(data, 6, &schema.Decoded{Error: "404"}),
		"hex schema 7, not decoded":  contentStyle{hasRegistry: true}.of(data, 1<<20, nil),
		"hex may have schema 7":      contentStyle{}.of(data, 6, nil),
		"text  [INFO] started":       contentStyle{}.of([]byte("[INFO] started"), 1<<20, nil),
		"JSON  [1, 2":                contentStyle{}.of([]byte("[1,\n2"), 1<<20, nil),
	} {
		if text := got.Kind + " " + got.Note + " " + got.Line; !strings.HasPrefix(text, want) {
			t.Errorf("got %q, want %q", text, want)
		}
	}
}

func FuzzIndentJSON(f *testing.F) {
	f.Add(` {"a\"<":[1.50e3, {}, [ ], "x:{", null],"b" : {"c":true}}`)
	f.Add(`{"cut":"in the midd`)
	f.Fuzz(func(t *testing.T, text string) {
		body, cut := indentJSON([]byte(text), 1000)
		plain := strings.NewReplacer("<b>", "", "</b>", "").Replace(string(body))
		if strings.ContainsAny(plain, `<>"`) || len(plain) > 8000 {
			t.Fatalf("got %s", body)
		}
		var got, want any
		if json.Unmarshal([]byte(text), &want) == nil && !cut &&
			(json.Unmarshal([]byte(html.UnescapeString(plain)), &got) != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%s becomes %s", text, plain)
		}
	})
}
