package partlogtest

import (
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

var _ vfs.BulkSyncer = (*CrashFS)(nil)

// Device implements vfs.BulkSyncer.
func (*CrashFS) Device(string) (id uint64, ok bool) { return 0, true }

// WritebackError implements vfs.BulkSyncer. CrashFS reports every failed write immediately.
func (*CrashFS) WritebackError(vfs.File) error { return nil }

// SyncDevice implements vfs.BulkSyncer. Hook sees it as an operation of kind "syncfs".
func (c *CrashFS) SyncDevice(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.begin("syncfs", dir); err != nil {
		return err
	}
	for _, d := range c.dirs {
		d.made, d.durable, d.pending = true, clone(d.names), nil
		for _, node := range d.names {
			node.durable, node.pending = slices.Clone(node.data), nil
		}
	}
	return nil
}
