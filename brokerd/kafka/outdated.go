package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// discoveryKeys are the APIs with which clients find leaders, coordinators and brokers.
var discoveryKeys = []kmsg.Key{kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster}

// checkOutdated ends a connection that asks for metadata while a hung disk blocks it. No error code makes clients ask
// another broker, but a closed connection does. The first such request is served, because the client may have no other address.
func (c *conn) checkOutdated(req request) error {
	discovers := slices.Contains(discoveryKeys, kmsg.Key(req.header.Key))
	again := discovers && c.discovered
	c.discovered = c.discovered || discovers
	if (again || req.api.alters) && c.server.config.Replicas.Outdated() {
		return fmt.Errorf("%w: a hung disk blocks the metadata", errGone)
	}
	return nil
}

// CloseConnections closes all open connections, so that clients stop waiting for a hung disk. It does not block.
func (s *Server) CloseConnections() {
	s.eachConn(func(c *conn) {
		go func() { _ = c.nc.Close() }() // Close waits for a sendfile, which may hang too
	})
}
