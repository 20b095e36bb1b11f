package brokercmd

import (
	"errors"
	"net"
	"strings"
	"testing"
)

func TestLocalhostAcceptsIPv4AndIPv6(t *testing.T) {
	hosts := []string{"127.0.0.1"}
	if probe, err := net.Listen("tcp", "[::1]:0"); err == nil {
		probe.Close()
		hosts = append(hosts, "[::1]")
	}
	t.Log("loopback addresses:", hosts)
	l, err := listen("localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range hosts {
		dialed, err := net.Dial("tcp", strings.Replace(l.Addr().String(), "127.0.0.1", host, 1))
		if err != nil {
			t.Fatal(err)
		}
		defer dialed.Close()
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		if got, want := accepted.RemoteAddr().String(), dialed.LocalAddr().String(); got != want {
			t.Errorf("accepted a connection from %s, want %s", got, want)
		}
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
}
