package client_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// upTimeout limits the time from the last registration until all brokers are unfenced.
const upTimeout = time.Minute

// fleet simulates brokers that each send one heartbeat a second, spread over the second. They run in the controller's
// process, so they write raw HTTP/2 frames without allocating, to keep their own cost out of the measurement.
type fleet struct {
	tb      testing.TB
	node    *rpctest.Node
	dial    func(context.Context) (net.Conn, error)
	size    int
	begin   time.Time
	brokers []*beater
	// ctx is cancelled with the first error.
	ctx  context.Context //nolint:containedctx // it is the life of the fleet
	fail context.CancelCauseFunc
	wg   sync.WaitGroup

	// unfenced counts brokers; up is closed when it reaches size.
	unfenced atomic.Int64
	up       chan struct{}
	// beats is how many heartbeats of each broker are measured; 0 until measure is called.
	beats atomic.Int64
}

// beater is one broker.
type beater struct {
	broker
	times []beatTimes
}

// beatTimes holds the latencies of one heartbeat. stamped is the time from the start of the write until the server
// recorded it. answered is the time until the response arrived. late is the delay of the write itself.
type beatTimes struct{ stamped, answered, late time.Duration }

func newFleet(tb testing.TB, node *rpctest.Node, size int, dial func(context.Context) (net.Conn, error)) *fleet {
	ctx, fail := context.WithCancelCause(context.Background())
	return &fleet{tb: tb, node: node, dial: dial, size: size, begin: time.Now(), ctx: ctx, fail: fail, up: make(chan struct{})}
}

// start registers all brokers, starts their heartbeats, and waits until all are unfenced.
func (f *fleet) start() {
	f.tb.Helper()
	c, err := client.New(client.Config{Controllers: []string{f.node.Addr},
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			return f.dial(ctx)
		}})
	if err != nil {
		f.tb.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			f.tb.Error(err)
		}
	}()
	for id := range f.size {
		br := &beater{broker: register(f.tb, c, int32(id))}
		f.brokers = append(f.brokers, br)
		conn, err := f.dial(f.ctx)
		if err != nil {
			f.tb.Fatal(err)
		}
		context.AfterFunc(f.ctx, func() { _ = conn.Close() }) // the reader reports the error
		phase := time.Second * time.Duration(id) / time.Duration(f.size)
		first := f.begin.Add(phase + time.Since(f.begin).Truncate(time.Second) + time.Second)
		f.wg.Go(func() {
			if err := f.beat(br, conn, first); err != nil {
				f.fail(fmt.Errorf("broker %d: %w", br.id, err))
			}
		})
	}
	select {
	case <-f.up:
	case <-f.ctx.Done():
		f.tb.Fatal(context.Cause(f.ctx))
	case <-time.After(upTimeout):
		f.tb.Fatalf("%d of %d brokers are unfenced %s after the last one was registered",
			f.unfenced.Load(), f.size, upTimeout)
	}
}

// measure waits until the given number of heartbeats has been measured for every broker.
func (f *fleet) measure(beats int) {
	f.tb.Helper()
	f.beats.Store(int64(beats))
	f.wg.Wait()
	if err := context.Cause(f.ctx); err != nil {
		f.tb.Error(err)
	}
}

// stop ends the fleet.
func (f *fleet) stop() {
	f.fail(errors.New("the fleet was stopped"))
	f.wg.Wait()
}

func (f *fleet) beat(br *beater, conn net.Conn, due time.Time) error {
	session, err := openRawSession(conn)
	if err != nil {
		return err
	}
	up, req, resp := false, br.broker.beat(0), &controllerv1.SessionResponse{}
	for ; ; req.Sequence++ {
		time.Sleep(time.Until(due))
		beats, sent := int(f.beats.Load()), time.Now()
		if err := session.exchange(req, resp); err != nil {
			return err
		}
		answered := time.Since(sent)
		switch {
		case resp.GetSequence() != req.GetSequence():
			return fmt.Errorf("heartbeat %d was answered %v", req.GetSequence(), resp)
		case up && resp.GetIsFenced():
			return errors.New("was fenced")
		case !up && !resp.GetIsFenced():
			up = true
			if f.unfenced.Add(1) == int64(f.size) {
				close(f.up)
			}
		}
		// The latest timestamp belongs to this heartbeat, because the next one has not been sent yet.
		stamped := f.node.Observers.Heard(br.id).Sub(sent)
		if stamped < 0 {
			return fmt.Errorf("heartbeat %d was answered and not stamped", req.GetSequence())
		}
		if beats > 0 {
			if br.times == nil {
				br.times = make([]beatTimes, 0, beats)
			}
			br.times = append(br.times, beatTimes{stamped: stamped, answered: answered, late: sent.Sub(due)})
			if len(br.times) == beats {
				return nil
			}
		}
		due = due.Add(time.Second)
	}
}

// rawSession is a BrokerService.Session in raw HTTP/2 frames. It sends no window updates, because the initial windows
// are large enough for a benchmark.
type rawSession struct {
	frames  *http2.Framer
	message []byte
}

// grpcPrefix is the size of gRPC's message header: a compression flag and a length.
const grpcPrefix = 5

// openRawSession opens a session and waits for the response header.
func openRawSession(conn net.Conn) (*rawSession, error) {
	s := &rawSession{frames: http2.NewFramer(conn, bufio.NewReaderSize(conn, 512))}
	s.frames.SetReuseFrames()
	if _, err := s.frames.ReadFrame(); err != nil {
		return nil, err
	}
	var block bytes.Buffer
	headers := hpack.NewEncoder(&block)
	for _, f := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"},
		{Name: ":scheme", Value: "http"},
		{Name: ":path", Value: controllerv1.BrokerService_Session_FullMethodName},
		{Name: ":authority", Value: "controller"},
		{Name: "content-type", Value: "application/grpc"},
		{Name: "te", Value: "trailers"},
	} {
		if err := headers.WriteField(f); err != nil {
			return nil, err
		}
	}
	_, err := io.WriteString(conn, http2.ClientPreface)
	err = errors.Join(err, s.frames.WriteSettings(), s.frames.WriteSettingsAck(),
		s.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true}))
	if err != nil {
		return nil, err
	}
	_, err = s.next(http2.FrameHeaders)
	return s, err
}

// next reads up to the next frame of this type.
func (s *rawSession) next(want http2.FrameType) (http2.Frame, error) {
	for {
		frame, err := s.frames.ReadFrame()
		if err != nil {
			return nil, err
		}
		if frame.Header().Type == want {
			return frame, nil
		}
		switch frame := frame.(type) {
		case *http2.PingFrame:
			if err := s.frames.WritePing(true, frame.Data); err != nil {
				return nil, err
			}
		case *http2.SettingsFrame, *http2.WindowUpdateFrame:
		default:
			return nil, fmt.Errorf("the node ended the session: %v", frame)
		}
	}
}

// exchange sends a heartbeat and waits for its answer.
func (s *rawSession) exchange(req *controllerv1.SessionRequest, resp *controllerv1.SessionResponse) error {
	message, err := proto.MarshalOptions{}.MarshalAppend(append(s.message[:0], make([]byte, grpcPrefix)...), req)
	if err != nil {
		return err
	}
	s.message = message
	binary.BigEndian.PutUint32(message[1:], uint32(len(message)-grpcPrefix))
	if err := s.frames.WriteData(1, false, message); err != nil {
		return err
	}
	frame, err := s.next(http2.FrameData)
	if err != nil {
		return err
	}
	answer := frame.(*http2.DataFrame).Data()
	if len(answer) < grpcPrefix || int(binary.BigEndian.Uint32(answer[1:])) != len(answer)-grpcPrefix {
		return fmt.Errorf("the answer is not in one frame: %x", answer)
	}
	return proto.Unmarshal(answer[grpcPrefix:], resp)
}
