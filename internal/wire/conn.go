// Package wire implements the framing of Kafka's protocol: size-prefixed frames, request and response headers, and a
// client connection.
//
// Package kmsg encodes the message bodies, and brokerd/kafka implements the APIs. Followers fetch through [Conn].
//
//	frame     = size int32 | size bytes
//	request   = api key int16 | version int16 | correlation id int32 | client id nullable string | [tags] | body
//	response  = correlation id int32 | [tags] | body
//
// The client id never uses the compact encoding. Headers have tags if the body's version is flexible (KIP-482). The
// exception is the ApiVersions response, which a client must parse before it knows the broker's versions (KIP-511).
//
// Lengths from the network are not trusted. A frame's size is checked before its body is read, and buffers grow only as
// data arrives (I20).
package wire

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

const (
	// defaultResponseBytesMax is larger than the largest record batch that a topic can allow.
	defaultResponseBytesMax = 320 << 20
	// defaultTimeout is the default of Options.Timeout.
	defaultTimeout = 30 * time.Second
)

// ErrConnClosed is returned by [Conn.Request] after Close or after an earlier error.
var ErrConnClosed = errors.New("connection closed")

// errNoResponse is returned for a Produce request with acks=0, which Conn does not support.
var errNoResponse = errors.New("cannot send Produce with acks=0: it has no response")

// Options configures a [Conn]. The zero value is usable.
type Options struct {
	// ClientID is sent in the header of every request.
	ClientID string
	// Dial connects to host:port; nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	Security
	// BrokerID is the broker that Dial expects, if the certificate of the server names one.
	BrokerID int32
	// ResponseBytesMax is the largest response that is read; 0 means 320 MiB.
	ResponseBytesMax int
	// ResponseItemsMax, if not 0, limits the list items of a response, because one byte can decode into a large struct.
	// The responses must have no tagged fields that kmsg knows.
	ResponseItemsMax int
	// Timeout limits each request, in addition to its context; 0 means 30 s.
	Timeout time.Duration
}

// withDefaults returns o with its zero values replaced.
func (o Options) withDefaults() Options {
	if o.Dial == nil {
		var d net.Dialer
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	}
	if o.ResponseBytesMax == 0 {
		o.ResponseBytesMax = defaultResponseBytesMax
	}
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	return o
}

// Conn is a client connection to a broker. It is safe for concurrent use, and sends one request at a time.
//
// Any error during a request closes the connection, including a cancelled context. The response might still arrive and
// be mistaken for the next one.
type Conn struct {
	opts Options
	nc   net.Conn

	// inUse is a lock that can be used in a select. Its holder owns nc and the following.
	inUse         chan struct{}
	correlationID int32
	br            *bufio.Reader
	// loggedIn is when the last SASL login began. sessionMs is how long that login is valid, or 0 for ever.
	loggedIn  time.Time
	sessionMs int64

	closeOnce sync.Once
	closed    chan struct{}
	closeErr  error
}

// Dial connects to address (host:port). The context applies only to connecting.
func Dial(ctx context.Context, address string, opts Options) (*Conn, error) {
	opts = opts.withDefaults()
	nc, err := opts.Dial(ctx, address)
	if err == nil && opts.TLS != nil {
		nc, err = connectTLS(ctx, nc, address, opts)
	}
	if err != nil {
		return nil, fmt.Errorf("dial broker %s: %w", address, err)
	}
	return NewConn(nc, opts), nil
}

// NewConn returns a Conn that takes ownership of nc. It ignores opts.Dial and opts.TLS.
func NewConn(nc net.Conn, opts Options) *Conn {
	c := &Conn{opts: opts.withDefaults(), nc: nc, br: bufio.NewReader(nc), inUse: make(chan struct{},
		1), closed: make(chan struct{})}
	c.inUse <- struct{}{}
	return c
}

// Request sends req and returns the response, which has the type of req.ResponseKind(). The caller must set the version
// of req. After an error, the broker may or may not have processed the request.
func (c *Conn) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.decoded(ctx, req, newFrame)
}

func newFrame() *[]byte { return new([]byte) }

// framePool holds the response buffers of Do.
var framePool = sync.Pool{New: func() any { return new([]byte) }}

// Do is like Request, but reads the response into a pooled buffer and passes it to use, which must not keep any of its
// byte slices. Do acquires the buffer only when the response arrives, so a long poll holds no memory.
func (c *Conn) Do(ctx context.Context, req kmsg.Request, use func(kmsg.Response) error) error {
	var frame *[]byte
	resp, err := c.decoded(ctx, req, func() *[]byte {
		frame = framePool.Get().(*[]byte)
		return frame
	})
	if err != nil {
		return err
	}
	defer framePool.Put(frame)
	return use(resp)
}

// Stream is like Request, but passes the response to read while it arrives, without its size and correlation id. So a
// response of any size needs little memory. The timeout includes the time in read.
func (c *Conn) Stream(ctx context.Context, req kmsg.Request, read func(io.Reader) error) error {
	return c.request(ctx, req, func() error {
		size, err := c.send(req, math.MaxInt32)
		if err != nil {
			return err
		}
		body := &io.LimitedReader{R: c.br, N: int64(size)}
		var header [4]byte
		if _, err := io.ReadFull(body, header[:]); err != nil {
			return unexpectedEOF(err)
		}
		if err := checkCorrelationID(header[:], c.correlationID); err != nil {
			return err
		}
		if err := read(body); err != nil {
			return unexpectedEOF(err)
		}
		_, err = io.CopyN(io.Discard, body, body.N)
		return unexpectedEOF(err)
	})
}

// decoded implements Request and Do. buffer returns the slice to read the response into.
func (c *Conn) decoded(ctx context.Context, req kmsg.Request, buffer func() *[]byte) (kmsg.Response, error) {
	var resp kmsg.Response
	err := c.request(ctx, req, func() (err error) {
		resp, err = c.roundTrip(req, buffer)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// request waits for the connection, and calls roundTrip to do the I/O of req.
func (c *Conn) request(ctx context.Context, req kmsg.Request, roundTrip func() error) error {
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		return errNoResponse
	}
	select {
	case <-c.inUse:
	case <-c.closed:
		return ErrConnClosed
	case <-ctx.Done():
		return ctx.Err() // nothing was sent, so the connection is still usable
	}
	defer func() { c.inUse <- struct{}{} }()
	if err := c.exchange(ctx, roundTrip); err != nil {
		_ = c.Close() // err is the more useful error
		return fmt.Errorf("%s v%d to %s: %w",
			kmsg.NameForKey(req.Key()), req.GetVersion(), c.nc.RemoteAddr(), tlsfiles.Explain(err))
	}
	return nil
}

// Close closes the connection; a request in flight ends with an error. It may be called more than once.
func (c *Conn) Close() error {
	c.closeOnce.Do(func() {
		close(c.closed)
		if err := c.nc.Close(); !errors.Is(err, net.ErrClosed) { // a denied or expired certificate has already closed it
			c.closeErr = err
		}
	})
	return c.closeErr
}

// exchange runs roundTrip within the timeout, and closes the connection if ctx ends. The caller must hold inUse.
func (c *Conn) exchange(ctx context.Context, roundTrip func() error) error {
	_ = c.nc.SetDeadline(time.Now().Add(c.opts.Timeout)) // fails only on a closed connection, which the write reports
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	err := c.maybeLogIn(ctx)
	if err == nil {
		err = roundTrip()
	}
	switch {
	case !stop():
		// The connection is being closed, even if the response arrived in time. After a success, the caller would reuse it.
		return ctx.Err()
	case err == nil:
		return nil
	case c.Closed():
		return ErrConnClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return context.DeadlineExceeded
	default:
		return err
	}
}

// send writes a request, and returns the size of its response.
func (c *Conn) send(req kmsg.Request, responseBytesMax int) (size int, err error) {
	c.correlationID++
	if _, err := c.nc.Write(FormatRequest(req, c.opts.ClientID, c.correlationID)); err != nil {
		return 0, err
	}
	size, err = ReadSize(c.br, responseBytesMax)
	return size, unexpectedEOF(err)
}

// roundTrip does the I/O of one request.
func (c *Conn) roundTrip(req kmsg.Request, buffer func() *[]byte) (kmsg.Response, error) {
	size, err := c.send(req, c.opts.ResponseBytesMax)
	if err != nil {
		return nil, err
	}
	frame := buffer()
	if *frame, err = ReadRest(c.br, (*frame)[:0], size); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	if most := c.opts.ResponseItemsMax; most > 0 && size >= 4 {
		layout := responseLayout(req.Key(), req.GetVersion())
		if found, err := layout.Scan((*frame)[4:], resp.IsFlexible(), most); err != nil {
			return nil, err
		} else if found.Items > most {
			return nil, fmt.Errorf("the response has more than %d list items, which is the limit for this memory size", most)
		}
	}
	if err := ParseResponse(*frame, resp, c.correlationID); err != nil {
		return nil, err
	}
	return resp, nil
}

// Closed reports whether Close or an error has closed the connection.
func (c *Conn) Closed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

// Security holds the credentials for connections to other brokers. The zero value is PLAINTEXT.
type Security struct {
	// TLS provides the certificate and the CAs. Each new connection uses the current files.
	TLS *tlsfiles.Store
	// SASL logs in before the first request, and again before the session ends (KIP-368).
	SASL sasl.Mechanism
}

// connectTLS runs the TLS handshake, and checks that the server is the expected broker. Otherwise a follower would copy
// records from any host that has a certificate for the leader's address. It closes nc after an error.
func connectTLS(ctx context.Context, nc net.Conn, address string, opts Options) (net.Conn, error) {
	conn, err := opts.TLS.Connect(ctx, nc, address)
	if err != nil {
		_ = nc.Close() // err is the more useful error
		return nil, err
	}
	if err := opts.TLS.NodePolicy().CheckServer(conn.Peer, principal.Broker, opts.BrokerID); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// maybeLogIn runs a SASL exchange if the connection needs one. The caller must hold inUse.
func (c *Conn) maybeLogIn(ctx context.Context) error {
	if c.opts.SASL == nil ||
		!c.loggedIn.IsZero() && (c.sessionMs <= 0 || time.Since(c.loggedIn).Milliseconds() < c.sessionMs/4*3) {
		return nil
	}
	c.loggedIn = time.Now()
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	if err := c.logIn(ctx); err != nil {
		return fmt.Errorf("log in with %s: %w", c.opts.SASL.Name(), err)
	}
	return nil
}

func (c *Conn) logIn(ctx context.Context) error {
	resp, err := c.roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.opts.SASL.Name()}, newFrame)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return err
	}
	session, message, err := c.opts.SASL.Authenticate(ctx, c.nc.RemoteAddr().String())
	for done := false; !done && err == nil; {
		if resp, err = c.roundTrip(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}, newFrame); err != nil {
			return err
		}
		step := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(step.ErrorCode); err != nil {
			return err
		}
		c.sessionMs = step.SessionLifetimeMillis
		done, message, err = session.Challenge(step.SASLAuthBytes)
	}
	return err
}
