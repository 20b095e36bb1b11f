//go:build unix && !linux

package localcluster

// hasStopped assumes that a child has stopped, because package unix has waitid only on Linux.
func hasStopped(int) (bool, error) { return true, nil }
