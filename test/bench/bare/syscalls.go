package bare

import (
	"io"
	"net"
	"syscall"
	"unsafe"
)

// detach closes conn, and returns a blocking descriptor of its socket that Go's poller does not watch.
func detach(conn *net.TCPConn) (int, error) {
	defer conn.Close()
	file, err := conn.File()
	if err != nil {
		return -1, err
	}
	defer file.Close()
	fd, err := syscall.Dup(int(file.Fd()))
	if err != nil {
		return -1, err
	}
	return fd, syscall.SetNonblock(fd, false)
}

func closeAll(descriptors []int) {
	for _, fd := range descriptors {
		_ = syscall.Close(fd) // nothing here has to be durable
	}
}

// outcome converts the result of a system call that moves bytes. A call that a signal interrupted has moved none.
func outcome(n uintptr, errno syscall.Errno) (int, error) {
	switch {
	case errno == syscall.EINTR:
		return 0, nil
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.EOF
	default:
		return int(n), nil
	}
}

// read reads at least one byte.
func read(fd int, b []byte) (n int, err error) {
	for n == 0 && err == nil {
		r, _, errno := syscall.RawSyscall(syscall.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		n, err = outcome(r, errno)
	}
	return n, err
}

func readAll(fd int, b []byte) error {
	for len(b) > 0 {
		n, err := read(fd, b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func writeAll(fd int, b []byte) error {
	for len(b) > 0 {
		r, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		n, err := outcome(r, errno)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// sendFile sends the bytes of a file from offset up to end. The kernel advances offset.
func sendFile(socket, file int, offset, end int64) error {
	for offset < end {
		r, _, errno := syscall.RawSyscall6(syscall.SYS_SENDFILE, uintptr(socket),
			uintptr(file), uintptr(unsafe.Pointer(&offset)), uintptr(end-offset), 0, 0)
		if _, err := outcome(r, errno); err != nil {
			return err
		}
	}
	return nil
}
