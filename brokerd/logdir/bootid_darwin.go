package logdir

import "golang.org/x/sys/unix"

// SystemBootID returns the operating system's boot id, or "" if it cannot be read.
func SystemBootID() string {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return ""
	}
	return id
}
