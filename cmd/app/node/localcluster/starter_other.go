//go:build unix && !linux

package localcluster

import "syscall"

// attributes puts a child in its own process group. Only Linux can also kill it when the parent dies.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
