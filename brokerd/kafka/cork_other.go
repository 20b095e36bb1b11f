//go:build !linux

package kafka

import "net"

// setCork is never called here, because only Linux has regions.
func setCork(*net.TCPConn, bool) {}
