package pipe

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestControlCharactersAreEscapedOnlyOnATerminal(t *testing.T) {
	const value = "a\x1b]0;title\a\r\u009b\u202e\xff\tb\nc"
	for terminal, want := range map[bool]string{false: value + "\n", true: `a\u001b]0;title\u0007\u000d\u009b\u202e` + "\ufffd\tb\nc\n"} {
		var out strings.Builder
		sink, err := Output{Format: Lines, Terminal: terminal}.Open(&out)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.write(&kgo.Record{Value: []byte(value)}); err != nil || sink.out.Flush() != nil || out.String() != want {
			t.Errorf("terminal %v: got %q, want %q: %v", terminal, &out, want, err)
		}
	}
}
