package transactions

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
)

// link is one connection through the proxy. The sender is a client or another broker.
type link struct {
	sender, broker net.Conn
	// address is the address of the broker.
	address string
	// ended is closed when the broker's connection is.
	ended chan struct{}
	// fate is that of the response to the last disturbed request.
	fate atomic.Pointer[fate]
	// follower is set if the first Fetch came from a follower. Only the goroutine that reads requests uses classified.
	follower   atomic.Bool
	classified bool
}

// fate says what happens to one response. Dropping it closes both connections.
type fate struct {
	correlationID int32
	drop          bool
	delay         time.Duration
}

// relay starts a goroutine for each direction.
func (p *Proxy) relay(sender, broker net.Conn, address string) {
	l := &link{sender: sender, broker: broker, address: address, ended: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	go p.relayResponses(ctx, l)
	go func() {
		defer cancel()
		defer sender.Close()
		if held := p.relayRequests(l); !held {
			broker.Close()
		}
	}()
}

func (p *Proxy) relayRequests(l *link) (held bool) {
	for {
		frame, err := wire.ReadFrame(l.sender, frameBytesMax)
		if err != nil {
			return false
		}
		if p.disturb(l, frame) {
			return true
		}
		if writeFrame(l.broker, frame) != nil {
			return false
		}
	}
}

func (p *Proxy) relayResponses(ctx context.Context, l *link) {
	defer close(l.ended)
	defer l.sender.Close()
	defer l.broker.Close()
	for {
		frame, err := wire.ReadFrame(l.broker, frameBytesMax)
		if err != nil || len(frame) < 4 || l.follower.Load() && p.isStarved(l.address) {
			return
		}
		if f := l.fate.Load(); f != nil && f.correlationID == int32(binary.BigEndian.Uint32(frame)) {
			if f.drop {
				return
			}
			sleep.For(ctx, f.delay)
		}
		_ = writeFrame(l.sender, frame) // the sender may be gone while its last request is held
	}
}

// pipe is an end of a net.Pipe that fails like a socket, so that clients retry.
type pipe struct{ net.Conn }

func (p pipe) Write(b []byte) (int, error) {
	n, err := p.Conn.Write(b)
	if errors.Is(err, io.ErrClosedPipe) {
		err = net.ErrClosed
	}
	return n, err
}
