package quorum_test

import (
	"context"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// With 1,000 idle connections open, other clients are still served within a second. That includes clients with the
// flood's IP address, as in a local cluster.
func TestAFloodLeavesTheQuorumPortToOthers(t *testing.T) {
	t.Parallel()
	const established = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // the HTTP/2 preface without a request
	says := []string{"", "PR", "PRI * HTTP/2.0", established, "\xf5SRP\x00\x01"}
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		flood := c.Net.Host("flood")
		for i := range 1000 {
			conn, err := flood.Dial(t.Context(), c.Nodes[0].Addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Write([]byte(says[i%len(says)])); err != nil {
				t.Fatal(err)
			}
		}
		for _, host := range []string{"broker", "flood"} {
			conn := c.Conn(host, c.Nodes[0].Addr)
			defer conn.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{}); err != nil {
				t.Errorf("%s: %v", host, err)
			}
		}
	})
}
