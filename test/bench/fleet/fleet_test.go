package fleet

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	brokers = 1000
	// patience ends a start that has not finished.
	patience = 30 * time.Second
	// heartbeatInterval and retryDelay are those of brokerd.
	heartbeatInterval = controller.DefaultSessionTimeout / 6
	retryDelay        = 50 * time.Millisecond
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// BenchmarkStart reports the time from the start of the first broker until all are unfenced. Run it with -benchtime 1x.
func BenchmarkStart(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // a collection delays all brokers at once
	for _, apart := range []time.Duration{5 * time.Millisecond, 0} {
		b.Run(fmt.Sprint("apart=", apart), func(b *testing.B) {
			f := &fleet{b: b, controllers: harness.Start(b, harness.Options{NoBrokers: true}).Controllers()}
			var running sync.WaitGroup
			defer running.Wait()
			ctx, cancel := context.WithTimeout(b.Context(), patience)
			defer cancel()
			began := time.Now()
			for id := range int32(brokers) {
				running.Go(func() {
					if sleep.For(ctx, time.Until(began.Add(time.Duration(id)*apart))) {
						f.runBroker(ctx, id)
					}
				})
			}
			for f.unfenced.Load() < brokers && sleep.For(ctx, 10*time.Millisecond) {
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(time.Since(began).Seconds(), "seconds")
			b.ReportMetric(float64(f.unfenced.Load()), "unfenced")
			b.ReportMetric(float64(f.dials.Load()), "dials")
		})
	}
}

type fleet struct {
	b               *testing.B
	controllers     []string
	unfenced, dials atomic.Int64
}

// runBroker registers and sends heartbeats until ctx ends. The broker has its own IP address. It does not follow the
// metadata, because one process cannot receive the streams of 1,000 machines in time.
func (f *fleet) runBroker(ctx context.Context, id int32) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(id/250), byte(1+id%250))}}
	c, err := client.New(client.Config{Controllers: f.controllers,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			f.dials.Add(1)
			return dialer.DialContext(ctx, "tcp", address)
		}})
	if err != nil {
		f.b.Error(err)
		return
	}
	defer c.Close()
	br := &broker{fleet: f, client: c, id: id, fenced: true}
	for ctx.Err() == nil {
		if err := br.runSession(ctx); err != nil {
			sleep.For(ctx, retryDelay)
		}
	}
}

type broker struct {
	fleet  *fleet
	client *client.Client
	id     int32
	epoch  int64
	fenced bool
}

// runSession registers the broker if necessary, and sends heartbeats until the stream fails.
func (b *broker) runSession(ctx context.Context) error {
	if b.epoch == 0 {
		resp, err := b.client.Register(ctx, &controllerv1.RegisterRequest{
			BrokerId: b.id, IncarnationId: fsm.UUID{1, byte(b.id), byte(b.id >> 8)}.Bytes(), PreviousBrokerEpoch: -1,
			Directories: [][]byte{fsm.UUID{2, byte(b.id), byte(b.id >> 8)}.Bytes()},
			Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: fmt.Sprint("broker-", b.id), Port: 9092}},
			Features:    fsm.FeaturesProto(fsm.Supported()), MinInsyncReplicas: 1,
		})
		if err != nil {
			return err
		}
		b.epoch = resp.GetBrokerEpoch()
	}
	session, err := b.client.OpenSession(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	for sequence := int64(1); ; sequence++ {
		if err := session.Send(&controllerv1.SessionRequest{
			BrokerId: b.id, BrokerEpoch: b.epoch, MetadataOffset: b.epoch, Sequence: sequence,
			SessionTimeoutMs: controller.DefaultSessionTimeout.Milliseconds(),
		}); err != nil {
			return err
		}
		resp, err := session.Recv()
		if err != nil {
			return err
		}
		sleep.For(ctx, b.setFenced(resp.GetIsFenced() || resp.GetError() != nil))
	}
}

// setFenced counts a change, and returns the time until the next heartbeat.
func (b *broker) setFenced(fenced bool) time.Duration {
	before := b.fenced
	if b.fenced = fenced; !fenced {
		if before {
			b.fleet.unfenced.Add(1)
		}
		return heartbeatInterval
	}
	if !before {
		b.fleet.unfenced.Add(-1)
	}
	return lifecycle.EagerInterval
}
