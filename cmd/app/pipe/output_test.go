package pipe

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
)

func TestControlCharactersAreEscapedOnlyOnATerminal(t *testing.T) {
	const value = "a\x1b]0;title\a\r\u009b\u202e\xff\tb\nc"
	for terminal, want := range map[bool]string{
		false: value + "\n", true: `a\u001b]0;title\u0007\u000d\u009b\u202e` + "\ufffd\tb\nc\n",
	} {
		var out strings.Builder
		sink, err := Output{Format: Lines, Terminal: terminal}.Open(&out)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.write(t.Context(), &kgo.Record{Value: []byte(value)}); err != nil ||
			sink.out.Flush() != nil || out.String() != want {
			t.Errorf("terminal %v: got %q, want %q: %v", terminal, &out, want, err)
		}
	}
}

func TestDecodedRecordsAreStillCopiedExactly(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"schema":"\"long\""}`)
	}))
	defer server.Close()
	registry, err := schema.NewRegistry(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	const key, value = "\x00\x00\x00\x00\x01\x80", "\x00\x00\x00\x00\x01\x54" // the key ends early
	format := func(format string) string {
		var out strings.Builder
		sink, err := Output{Format: format, Registry: registry}.Open(&out)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.write(t.Context(),
			&kgo.Record{Key: []byte(key), Value: []byte(value), Timestamp: time.UnixMilli(1)}); err != nil ||
			sink.out.Flush() != nil || sink.undecoded == nil {
			t.Fatalf("got the error %v and the warning %v", err, sink.undecoded)
		}
		return out.String()
	}
	if got := format("%k %v"); got != key+" 42" {
		t.Errorf("got %q", got)
	}
	text := format(JSON)
	source, err := Input{Format: JSON}.Open(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	if r, err := source(); err != nil || string(r.Key) != key ||
		string(r.Value) != value || !strings.Contains(text, `"json":42`) {
		t.Errorf("%s is read as %v, %v", text, r, err)
	}
}
