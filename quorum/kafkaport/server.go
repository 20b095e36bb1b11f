// Package kafkaport serves Kafka's protocol on the port of a quorum node, for `kafka-metadata-quorum.sh
// --bootstrap-controller` (KIP-919). That tool then works while no broker runs.
//
// The client asks any node for DescribeCluster, which names the active controller. It sends its other requests there.
// A node that no longer leads responds with NOT_CONTROLLER, and the client starts again.
//
// Only the APIs in api.go are served. Each one needs the same right as the gRPC method that it stands for
// (docs/internals/design/voters.md#kafkas-tool).
package kafkaport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/wire"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

const (
	// requestBytesMax limits a request (I20). The largest valid one has a few host names. One byte can decode into a
	// list item of 100 bytes, so the limit is low.
	requestBytesMax = 2 << 10
	// transferTimeout limits the time from the first to the last byte of a request or a response.
	transferTimeout = 3 * time.Second
	// requestPause is the wait after each response. Without it, a connection with pipelined requests never blocks. A few
	// hundred of them then delay Raft's heartbeats for seconds, and ApiVersions needs no right.
	requestPause = 20 * time.Millisecond
	// idleTimeout is the default of Kafka's connections.max.idle.ms. Java clients close a connection before that.
	idleTimeout = 10 * time.Minute
	// firstRequestTimeout is the idle timeout until the first request other than ApiVersions. Kafka's tool sends that at
	// once. librdkafka finds no Metadata in the response to ApiVersions, and would keep its connection without a request.
	firstRequestTimeout = 5 * time.Second
)

// Server serves the Kafka connections of one quorum node. All fields are required. It is safe for concurrent use.
type Server struct {
	// Quorum reaches the other nodes. Its ChangeQuorum runs on this node, and fails unless this node is active.
	Quorum quorumapi.Quorum
	// Image and Status return the current state of this node.
	Image  func() *fsm.Image
	Status func() *quorumv1.StatusResponse
	// Authorize is [rpc.Authorizer.Authorize].
	Authorize func(ctx context.Context, from net.Addr, method string, message any) error
	// Misdirected receives the address of each client that needs a broker.
	Misdirected func(net.Addr)
	// Log must be rate-limited, because any peer can trigger its lines.
	Log    loglimit.Logger
	Panics *loglimit.Panics
}

// errNotForQuorumNodes is returned for a client that needs a broker, such as a producer.
var errNotForQuorumNodes = errors.New("a quorum node does not serve this client")

// Serve answers the requests of conn in order. It returns when conn is closed, is idle for too long or sends an invalid
// request. Cancelling ctx ends a request that waits, and the next request gets no response. The caller closes conn.
func (s *Server) Serve(ctx context.Context, conn net.Conn) {
	var network net.Error
	switch err := s.Panics.Catch("Kafka request", func() error { return s.serve(ctx, conn) }); {
	case errors.Is(err, errNotForQuorumNodes):
		s.Misdirected(conn.RemoteAddr())
		s.Log.Warn("a Kafka client connected to the quorum port, which serves only kafka-metadata-quorum.sh; point the client at a broker",
			"address", conn.RemoteAddr().String())
	// A normal end, or logged already.
	case ctx.Err() != nil, errors.Is(err, io.EOF), errors.Is(err, loglimit.ErrPanic), errors.As(err, &network):
	default:
		s.Log.Warn("closed a Kafka connection to the quorum port", "address", conn.RemoteAddr().String(), "error", err)
	}
}

// serve returns the reason for the end of the connection.
func (s *Server) serve(ctx context.Context, conn net.Conn) error {
	reader, served := bufio.NewReaderSize(conn, requestBytesMax), false
	for {
		if err := awaitRequest(conn, reader, served); err != nil {
			return err
		}
		frame, err := readRequest(conn, reader)
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err // after a recovery another Server has the port, and the client must connect again to reach it
		}
		header, body, err := wire.ParseRequestHeader(frame)
		if err != nil {
			return err
		}
		resp, err := s.respond(ctx, conn.RemoteAddr(), header, body)
		if err != nil {
			return err
		}
		if err := conn.SetWriteDeadline(time.Now().Add(transferTimeout)); err != nil {
			return err
		}
		if _, err := conn.Write(wire.AppendResponse(nil, resp, header.CorrelationID)); err != nil {
			return err
		}
		served = served || header.Key != kmsg.ApiVersions.Int16()
		time.Sleep(requestPause)
	}
}

// awaitRequest waits for the first byte of a request. served is false while the client has sent only ApiVersions.
func awaitRequest(conn net.Conn, reader *bufio.Reader, served bool) error {
	timeout := firstRequestTimeout
	if served {
		timeout = idleTimeout
	}
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := reader.Peek(1)
	if !served && (errors.Is(err, io.EOF) || errors.Is(err, os.ErrDeadlineExceeded)) {
		return errNotForQuorumNodes
	}
	return err
}

// readRequest returns the next frame.
func readRequest(conn net.Conn, reader *bufio.Reader) ([]byte, error) {
	if err := conn.SetReadDeadline(time.Now().Add(transferTimeout)); err != nil {
		return nil, err
	}
	return wire.ReadFrame(reader, requestBytesMax)
}

// respond decodes a request and runs its handler. As in Kafka, an unsupported API or version closes the connection.
func (s *Server) respond(ctx context.Context, from net.Addr, header wire.RequestHeader, body []byte) (kmsg.Response, error) {
	a, known := findAPI(header.Key)
	switch supported := a.versions.Contains(header.Version); {
	case !known:
		return nil, errNotForQuorumNodes
	case !supported && a.key == kmsg.ApiVersions:
		return unsupportedAPIVersions(), nil
	case !supported:
		return nil, fmt.Errorf("%s has version %d, expected %d to %d",
			a.key.Name(), header.Version, a.versions.Min, a.versions.Max)
	}
	req := a.newRequest()
	req.SetVersion(header.Version)
	if err := wire.DecodeRequest(req, body); err != nil {
		return nil, err
	}
	return s.handle(ctx, from, req), nil
}
