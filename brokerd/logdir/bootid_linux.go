package logdir

import (
	"os"
	"strings"
)

// SystemBootID returns the kernel's boot id, or "" if it cannot be read. A container sees the id of its host, which is
// correct because the host owns the page cache.
func SystemBootID() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}
