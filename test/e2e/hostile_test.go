package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// hostileConnections is the number of connections to each kind of port: broker, quorum and admin.
	hostileConnections = 1000
	// hostileAtOnce limits the concurrent connections.
	hostileAtOnce = 50
	// hostileGrowth is the allowed memory growth of a process, in bytes.
	hostileGrowth = 20 << 20
	// hostileWithin is the time within which the server must close a silent connection.
	hostileWithin = 30 * time.Second
)

// payload is what one hostile peer sends. If half is set, the peer then waits for the server to close the connection.
type payload struct {
	name  string
	bytes func(dice *rand.Rand) []byte
	half  bool
}

var payloads = []payload{
	{name: "garbage", bytes: func(d *rand.Rand) []byte { return random(d, 1+d.IntN(4096)) }},
	{name: "nothing", bytes: func(*rand.Rand) []byte { return nil }},
	{name: "half a size", bytes: func(*rand.Rand) []byte { return []byte{0, 0} }},
	{name: "half a frame", bytes: func(d *rand.Rand) []byte { return append(size(1000), random(d, 100)...) }, half: true},
	{name: "2 GiB", bytes: func(d *rand.Rand) []byte { return append(size(1<<31-1), random(d, 4096)...) }},
	{name: "negative size", bytes: func(*rand.Rand) []byte { return size(1 << 31) }},
	{name: "largest allowed size and no body", bytes: func(*rand.Rand) []byte {
		return append(size(100<<20), 0, 0, 0, 9, 0, 0, 0, 1) // Produce 9
	}, half: true},
	{name: "ApiVersions with 2^32-1 tags", bytes: func(*rand.Rand) []byte {
		body := []byte{0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f}
		return append(size(uint32(len(body))), body...)
	}},
	{name: "Metadata with 2^31-1 topics", bytes: func(*rand.Rand) []byte {
		body := []byte{0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff}
		return append(size(uint32(len(body))), body...)
	}},
	{name: "unknown key", bytes: func(*rand.Rand) []byte { return append(size(10), 0x7f, 0xff, 0, 0, 0, 0, 0, 1, 0xff, 0xff) }},
	{name: "TLS", bytes: func(d *rand.Rand) []byte {
		return append([]byte{0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}, random(d, 500)...)
	}},
	{name: "HTTP", bytes: func(*rand.Rand) []byte {
		return []byte("GET /" + string(bytes.Repeat([]byte("x"), 3000)) + " HTTP/1.1\r\nHost: x\r\n\r\n")
	}},
	{name: "HTTP/2 and garbage", bytes: func(d *rand.Rand) []byte {
		return append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), random(d, 1000)...)
	}},
	{name: "Raft and garbage", bytes: func(d *rand.Rand) []byte { return append([]byte{0xf5}, random(d, 1000)...) }},
	{name: "half a Raft preamble", bytes: func(*rand.Rand) []byte { return []byte{0xf5, 1} }, half: true},
}

func size(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func random(dice *rand.Rand, n int) []byte {
	out := make([]byte, n)
	for i := range out {
		out[i] = byte(dice.Uint32())
	}
	return out
}

// Each kind of port gets 1,000 hostile connections while a producer runs. The producer must see no error. No process
// may exit, or leak memory or file descriptors.
func TestHostileBytesOnEveryPortHaveNoEffect(t *testing.T) {
	cluster := harness.Start(t, harness.Options{})
	createTopic(t, cluster, "undisturbed", 6, 3)
	producer, err := records.NewProducer(records.ProducerOptions{
		Seeds: cluster.BootstrapServers(), Topic: "undisturbed", InFlight: 64, PerSecond: 1000, ValueBytes: 100,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	producing, stop := context.WithCancel(t.Context())
	defer stop()
	produced := make(chan error, 1)
	go func() { produced <- producer.Run(producing, t.Context()) }()
	awaitProgress(t, producer)
	warmUp(t, cluster)
	before := footprints(t, cluster)

	nodes := cluster.Nodes()
	for kind, addresses := range map[string][]string{"broker": portsOf(nodes,
		localcluster.Broker), "quorum": portsOf(nodes, localcluster.Quorum), "admin": adminPorts(nodes)} {
		hostile(t, kind, addresses, hostileConnections, rand.New(rand.NewPCG(1, 1)))
		awaitProgress(t, producer)
	}

	awaitFootprints(t, cluster, before)
	stop()
	if err := <-produced; err != nil {
		t.Errorf("the producer received errors: %v", err)
	}
	checkKept(t, cluster, "undisturbed", producer.Acked())
}

func portsOf(nodes []localcluster.Node, role string) []string {
	var out []string
	for _, n := range nodes {
		if n.Role == role {
			out = append(out, n.Addresses...)
		}
	}
	return out
}

func adminPorts(nodes []localcluster.Node) []string {
	var out []string
	for _, n := range nodes {
		out = append(out, n.Admin)
	}
	return out
}

// warmUp triggers one-time allocations, so that they are not counted as a leak.
func warmUp(t *testing.T, cluster *harness.Cluster) {
	t.Helper()
	nodes := cluster.Nodes()
	dice := rand.New(rand.NewPCG(1, 2))
	hostile(t, "warm-up", append(append(portsOf(nodes, localcluster.Broker), portsOf(nodes, localcluster.Quorum)...),
		adminPorts(nodes)...), 10*len(payloads), dice)
}

// hostile makes n connections, spread over the addresses and the payloads, some at a time.
func hostile(t *testing.T, kind string, addresses []string, n int, dice *rand.Rand) {
	t.Helper()
	slots := make(chan struct{}, hostileAtOnce)
	var wg sync.WaitGroup
	var mu sync.Mutex // guards failed
	var failed []error
	for i := range n {
		p := payloads[i%len(payloads)]
		address := addresses[dice.IntN(len(addresses))]
		sent := p.bytes(dice)
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := attack(address, sent, p.half); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, fmt.Errorf("%s, %s at %s: %w", p.name, kind, address, err))
			}
		})
	}
	wg.Wait()
	if err := errors.Join(failed...); err != nil {
		t.Fatal(err)
	}
}

// attack sends the bytes. If half is set it waits for the server to close the connection; otherwise it closes first.
func attack(address string, sent []byte, half bool) error {
	conn, err := net.DialTimeout("tcp", address, hostileWithin)
	if err != nil {
		return fmt.Errorf("not even accepted: %w", err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(hostileWithin)); err != nil {
		return err
	}
	if _, err := conn.Write(sent); err != nil {
		return nil //nolint:nilerr // the server may close the connection at any time
	}
	if half {
		if err := conn.SetDeadline(time.Now().Add(time.Second)); err != nil {
			return err
		}
	} else if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		return nil //nolint:nilerr // already closed
	}
	n, err := io.Copy(io.Discard, io.LimitReader(conn, 1<<20))
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() && !half {
		return fmt.Errorf("still open after %v, %d bytes answered", hostileWithin, n)
	}
	return nil
}

// footprint is the memory and the file descriptors of a process.
type footprint struct {
	pid         int
	resident    int64
	descriptors int
}

func footprints(t *testing.T, cluster *harness.Cluster) map[string]footprint {
	t.Helper()
	out := map[string]footprint{}
	for _, n := range cluster.Nodes() {
		usage, err := measure.ReadUsage(n.PID)
		if err != nil {
			t.Fatal(err)
		}
		entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID))
		if err != nil {
			t.Fatal(err)
		}
		out[n.Name] = footprint{n.PID, usage.ResidentBytes, len(entries)}
	}
	return out
}

// awaitFootprints waits until each process is back near its earlier footprint, with the same pid.
func awaitFootprints(t *testing.T, cluster *harness.Cluster, before map[string]footprint) {
	t.Helper()
	const slack = 10 // the producer's and the brokers' own connections come and go
	harness.Eventually(t, patience, "memory and file descriptors are released", func() error {
		for name, now := range footprints(t, cluster) {
			was := before[name]
			switch {
			case now.pid != was.pid:
				return fmt.Errorf("%s restarted: its pid is %d, was %d", name, now.pid, was.pid)
			case now.descriptors > was.descriptors+slack:
				return fmt.Errorf("%s holds %d descriptors, and held %d", name, now.descriptors, was.descriptors)
			case now.resident > was.resident+hostileGrowth:
				return fmt.Errorf("%s grew from %d to %d MiB", name, was.resident>>20, now.resident>>20)
			}
		}
		return nil
	})
	for name, now := range footprints(t, cluster) {
		t.Logf("%s: resident %d -> %d KiB, descriptors %d -> %d",
			name, before[name].resident>>10, now.resident>>10, before[name].descriptors, now.descriptors)
	}
}
