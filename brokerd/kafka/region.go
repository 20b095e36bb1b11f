package kafka

import (
	"errors"
	"net"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// regionFetchVersion is the first version of Fetch that gets regions. A region can have empty batches if its topic was
// once compacted. kafka-go fails on two of them in a row, and its readers use version 10 at most.
const regionFetchVersion = 11

// takesRegions reports whether a consumer's records may go from their files to the socket with sendfile(2). TLS
// needs them in memory.
func (c *conn) takesRegions(version int16) bool {
	_, isTCP := c.nc.(*net.TCPConn)
	return isTCP && c.tls == nil && version >= regionFetchVersion
}

// writeWithRegions writes a response in which each nil part stands for the next region.
func (c *conn) writeWithRegions(parts net.Buffers, regions []*replica.Region) error {
	socket := c.nc.(*net.TCPConn)
	begin := 0
	for i, part := range parts {
		if part != nil {
			continue
		}
		if err := c.writeParts(parts[begin:i]); err != nil {
			return err
		}
		if err := c.writeRegion(socket, regions[0]); err != nil {
			return err
		}
		begin, regions = i+1, regions[1:]
	}
	return c.writeParts(parts[begin:])
}

// writeRegion writes one region. A read error ends the connection, because the response has already promised the bytes.
func (c *conn) writeRegion(socket *net.TCPConn, region *replica.Region) error {
	c.server.counters.sendfileBytes.Add(int64(region.Len()))
	c.lastRegions.Add(region)
	for region.Len() > 0 {
		err := c.writePiece(func() error { return region.Send(socket, paceBytes) })
		if errors.Is(err, replica.ErrStorage) {
			return err
		}
		if err != nil {
			return writeError(err)
		}
	}
	return nil
}
