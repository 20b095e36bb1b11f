package kafka

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// abandoned reports whether the client has already closed the connection. It does not block, and it cannot see past
// bytes that are still in the socket.
//
// A broker that resumes after a pause finds requests whose clients gave up and may have made newer changes through
// another broker. The controller rejects such a request if the pause got the broker fenced (controller.RefuseLate).
// This check also covers shorter pauses, and requests that are not forwarded, such as DeleteRecords.
func (c *conn) abandoned() bool {
	socket, ok := c.nc.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return true
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		closed = n == 0 && err == nil || errors.Is(err, unix.ECONNRESET)
	})
	return closed || err != nil
}
