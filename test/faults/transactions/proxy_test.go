package transactions

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// fakeBroker answers every request, and counts them.
type fakeBroker struct{ requests chan wire.RequestHeader }

func (b *fakeBroker) dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		for {
			frame, err := wire.ReadFrame(far, frameBytesMax)
			if err != nil {
				return
			}
			h, _ := wire.ParsePrefix(frame)
			b.requests <- h
			resp := kmsg.ResponseForKey(h.Key)
			resp.SetVersion(h.Version)
			_, _ = far.Write(wire.AppendResponse(nil, resp, h.CorrelationID)) // the next read sees a closed pipe too
		}
	}()
	return near, nil
}

// send sends one request on a new connection through the proxy.
func (b *fakeBroker) send(t *testing.T, p *Proxy, client string, req kmsg.Request) error {
	conn, err := p.Wrap(b.dial)(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(wire.FormatRequest(req, client, 7)); err != nil {
		t.Fatal(err)
	}
	_, err = wire.ReadFrame(conn, frameBytesMax)
	return err
}

func TestProxyDeliversARequestOnlyDuringALaterTransactionOfItsProducer(t *testing.T) {
	const client, producerID = clientPrefix + "w", 5
	for kind, req := range map[string]kmsg.Request{
		"late EndTxn TV1":  &kmsg.EndTxnRequest{Version: 4},
		"late Produce TV2": &kmsg.ProduceRequest{Version: 12},
		"late WriteTxnMarkers": &kmsg.WriteTxnMarkersRequest{
			Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: producerID}},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			const sent = 20
			p, b, began := NewProxy(1, 1), &fakeBroker{make(chan wire.RequestHeader, sent)}, time.Now()
			time.Sleep(time.Second)
			for range sent {
				if err := b.send(t, p, client, req); !errors.Is(err, io.EOF) {
					t.Fatalf("%s: the sender gets %v, want a closed connection", kind, err)
				}
			}
			dropped := p.Counts()["dropped response"]
			for range sent {
				p.deliver(t.Context(), client, producerID, began)
				p.deliver(t.Context(), "other", producerID+1, time.Now())
			}
			if dropped == 0 || len(b.requests) != dropped {
				t.Fatalf("%s: the broker has %d requests, want the %d with a dropped response", kind, len(b.requests), dropped)
			}
			for range sent {
				p.deliver(t.Context(), client, producerID, time.Now())
			}
			if late := p.Counts()[kind]; late == 0 || late+dropped != sent || len(b.requests) != sent {
				t.Errorf("%s: the broker has %d of %d requests, and the counts are %v", kind, len(b.requests), sent, p.Counts())
			}
		})
	}
}

func TestStarvingCutsOnlyFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, b := NewProxy(1, 1), &fakeBroker{make(chan wire.RequestHeader, 3)}
		follower, consumer := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchRequest()
		follower.Version, consumer.Version, follower.ReplicaID = 12, 12, 2
		end := p.Starve("b")
		if b.send(t, p, "", follower) == nil || b.send(t, p, "", consumer) != nil {
			t.Error("want a response for the consumer, and none for the follower")
		}
		end()
		if err := b.send(t, p, "", follower); err != nil {
			t.Errorf("afterwards the follower gets %v", err)
		}
	})
}
