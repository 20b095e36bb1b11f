package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A dial to a host that is switched off hangs instead of failing.
func TestASilentAddressDelaysTheNextAndHidesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("connection refused")
		var late atomic.Int64
		attempt := func(ctx context.Context, address string) (string, error) {
			switch address {
			case "refuses":
				return "", refused
			case "slow":
				time.Sleep(time.Second) // ignores ctx
				return address, nil
			case "silent":
				<-ctx.Done()
				return "", ctx.Err()
			}
			return address, nil
		}
		for _, c := range []struct {
			addresses string
			want      string
			within    time.Duration
		}{
			{"good silent", "good", 0},
			{"refuses good", "good", 0},
			{"silent good", "good", staggerPause},
			{"silent refuses silent slow good", "good", 3 * staggerPause},
			{"silent refuses", "", attemptTimeout},
			{"silent silent silent", "", attemptTimeout + 2*staggerPause},
		} {
			start := time.Now()
			got, err := FirstOf(t.Context(), strings.Fields(c.addresses), attempt, func(string) { late.Add(1) })
			if took := time.Since(start); got != c.want || took != c.within {
				t.Errorf("%s: %q after %s (%v), want %q after %s", c.addresses, got, took, err, c.want, c.within)
			}
			for _, a := range strings.Fields(c.addresses) {
				if c.want == "" && !strings.Contains(err.Error(), a) {
					t.Errorf("%v does not name %s", err, a)
				}
			}
		}
		time.Sleep(time.Minute)
		if late.Load() != 1 {
			t.Errorf("%d late successes were discarded, want 1", late.Load())
		}
	})
}

// After a move, the old address may hang or belong to another process.
func TestOnlyTheAddressWherePeerAnsweredLastCounts(t *testing.T) {
	a, b := endpoints(t)
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	a.layer.book = &AddressBook{Bootstrap: []string{b.listener.Addr().String()}}
	if err := a.layer.Locate(t.Context(), b.self); err != nil {
		t.Fatal(err)
	}
	a.layer.book.SetInitial(map[PeerID]string{b.self: other.Addr().String()})
	if a.layer.Refuses(t.Context(), b.self) {
		t.Error("it listens")
	}
	b.listener.Close()
	if !a.layer.Refuses(t.Context(), b.self) {
		t.Error("nothing listens where it was reached")
	}
}
