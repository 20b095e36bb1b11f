package quorum

import (
	"errors"
	"net"
	"testing"
)

func TestLinkLocalAddressesAreNotProbed(t *testing.T) {
	var cfg Config
	for _, address := range []string{"169.254.169.254:80", "[::ffff:169.254.169.254]:80", "[fe80::1%lo]:80"} {
		if _, err := cfg.dialBroker(t.Context(), address); !errors.Is(err, errLinkLocal) {
			t.Errorf("%s: %v", address, err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := cfg.dialBroker(t.Context(), listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}
