package localcluster

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// hasStopped reports whether all threads of a child have stopped or exited. It does not reap the child.
func hasStopped(pid int) (bool, error) {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	if errors.Is(err, unix.ECHILD) {
		return true, nil
	}
	return info.Signo != 0, os.NewSyscallError("waitid", err)
}
