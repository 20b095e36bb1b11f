//go:build !unix

package vfs

// ProcessFileLimit returns a conservative guess, because this system has no RLIMIT_NOFILE.
func ProcessFileLimit() int { return 4096 }
