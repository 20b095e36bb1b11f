package kafka

import (
	"net"

	"golang.org/x/sys/unix"
)

// setCork makes the socket send only full packets, or sends what it has held back. Otherwise the few bytes between two
// regions would be a packet of their own, and wake the client.
func setCork(socket *net.TCPConn, on bool) {
	value := 0
	if on {
		value = 1
	}
	if raw, err := socket.SyscallConn(); err == nil {
		// An error means that the connection is closed, which the next read or write reports.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, value) })
	}
}
