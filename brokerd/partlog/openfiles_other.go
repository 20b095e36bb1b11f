//go:build !unix

package partlog

// ProcessFileLimit returns a conservative guess, because this system has no RLIMIT_NOFILE.
func ProcessFileLimit() int { return 4096 }
