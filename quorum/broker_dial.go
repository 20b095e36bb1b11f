package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

var errLinkLocal = errors.New("link-local addresses are not probed")

// dialBroker connects to a broker's listener to probe whether it is alive. It refuses link-local addresses,
// because any client of the quorum port can register an address. In a cloud, 169.254.169.254 hands out the machine's
// credentials.
func (c Config) dialBroker(ctx context.Context, address string) (net.Conn, error) {
	if c.Dial != nil {
		return c.Dial(ctx, address)
	}
	d := net.Dialer{Control: refuseLinkLocal}
	return d.DialContext(ctx, "tcp", address)
}

// refuseLinkLocal checks the resolved address, so a host name cannot bypass the check.
func refuseLinkLocal(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	if to.Addr().Unmap().IsLinkLocalUnicast() {
		return fmt.Errorf("%s: %w", address, errLinkLocal)
	}
	return nil
}
