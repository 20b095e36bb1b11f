package freeport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestPickedPortIsReservedAndNotEphemeral(t *testing.T) {
	for range 20 {
		port, err := Pick()
		if err != nil || port < minPort || port >= ephemeralMin() {
			t.Fatalf("port %d, error %v", port, err)
		}
		if Reserve(port) {
			t.Errorf("%d can be picked again", port)
		}
	}
}

func TestCheckFindsAListener(t *testing.T) {
	port, err := Pick()
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", address(port))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := Check(port); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v, want EADDRINUSE", err)
	}
}
