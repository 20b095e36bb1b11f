package transport

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
)

// Otherwise only Raft's timers would notice a leader that was killed during a write.
func TestAPeerThatDiesWithinATLSRecordIsLost(t *testing.T) {
	layer, lost := NewLayer(gateOf(one, standing(1), true), &AddressBook{}, nil), PeerID{}
	layer.OnLost(func(peer PeerID) { lost = peer })
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		_, _ = io.WriteString(far, "\x16\x03\x03\x02\x00half") // the read below reports a failure
		far.Close()
	}()
	if _, err := layer.watch(tls.Server(near, &tls.Config{}), two).Read(make([]byte, 1)); lost != two {
		t.Errorf("the peer was not reported after %v", err)
	}
}
