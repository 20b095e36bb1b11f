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
		if socket, err := net.ListenPacket("udp", address(port)); err == nil {
			socket.Close()
			t.Errorf("another process can pick %d", port)
		}
	}
}

func TestReservationHoldsWithoutASocket(t *testing.T) {
	const port = 70_000 // no socket can have it
	defer reservations.Delete(port)
	if first, second := Reserve(port), Reserve(port); !first || second {
		t.Errorf("got %t and %t, want true and false", first, second)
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
