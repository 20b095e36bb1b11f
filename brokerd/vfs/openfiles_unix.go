//go:build unix

package vfs

import "syscall"

// ProcessFileLimit is how many files the process may open. Go raises the soft
// limit to the hard one when it starts.
func ProcessFileLimit() int {
	var limit syscall.Rlimit
	const most = 1 << 20
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > most {
		return most
	}
	return int(limit.Cur)
}
