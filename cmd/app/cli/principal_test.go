package cli

import (
	"io"
	"strings"
	"testing"
)

func TestNamesThatMatchNoClientCauseAWarning(t *testing.T) {
	for line, want := range map[string]bool{
		"acl add --deny-principal user:bob --operation read --topic t": true,
		"acl add --deny-principal User:bob --operation read --topic t": false,
		"quota set user User:bob producer_byte_rate=1":                 true,
		"quota set user bob producer_byte_rate=1":                      false,
	} {
		var stderr strings.Builder
		Main(append(strings.Fields(line), "--controllers", "127.0.0.1:1", "--timeout", "1ms"), io.Discard, &stderr)
		if strings.Contains(stderr.String(), "warning:") != want {
			t.Errorf("%s: want a warning = %t, got %s", line, want, &stderr)
		}
	}
}
