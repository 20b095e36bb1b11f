package logdir

import "golang.org/x/sys/unix"

// systemBootID returns the operating system's boot id, or "" if it cannot be read.
func systemBootID() string {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return ""
	}
	return id
}
