package kafka

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShutdownResetsOnlyConnectionsWithoutAResponse(t *testing.T) {
	for served, want := range map[bool]error{false: syscall.ECONNRESET, true: io.EOF} {
		ts := newTestServer(t, nil)
		c, err := net.Dial("tcp", ts.listen(t))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		writeRaw(t, c, 18, 0, 1, "c", nil)
		readRaw(t, c, kmsg.NewPtrApiVersionsResponse(), 1)
		if served {
			writeRaw(t, c, 3, 0, 2, "c", kmsg.NewPtrMetadataRequest().AppendTo(nil))
			readRaw(t, c, kmsg.NewPtrMetadataResponse(), 2)
		}
		if err := ts.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("after a Metadata response: %t; read returned %v, want %v", served, err, want)
		}
	}
}
