package kafka

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// newSendfileServer is newServerWithLogs for tests with real sockets. It also returns the segment file of big-0.
func newSendfileServer(t *testing.T, changes ...func(*Config)) (ts *testServer, batches [][]byte, segment string) {
	t.Helper()
	ts, batches = newServerWithLogs(t, changes...)
	dir := ts.manager().LogDirs(func(string, int32) bool { return false })[0].Path
	if err := unix.Setxattr(dir, "user.test", []byte{1}, 0); err != nil {
		t.Skipf("the file system of TMPDIR has no extended attributes: %v", err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*", "*", "*.log"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no segment in %s: %v", dir, err)
	}
	return ts, batches, files[0]
}

// tcpClient returns a client with a real socket.
func tcpClient(t *testing.T, address string) *wire.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return wire.NewConn(nc, wire.Options{ClientID: "tester", Timeout: time.Minute})
}

func fetchOver(t *testing.T, conn *wire.Conn, req *kmsg.FetchRequest) *kmsg.FetchResponse {
	t.Helper()
	resp, err := req.RequestWith(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// The response has two regions, a partition with a few bytes and one with a buffer. A pipe gets no regions.
func TestSendfileSendsTheSameResponse(t *testing.T) {
	// A client can have its response before the server has released the memory. A small budget would shorten the next one.
	ts, _, _ := newSendfileServer(t, func(c *Config) { c.Limits.AnswerBytesMax = 256 << 20 })
	first, second := ts.appendValue(t, 9, 0,
		strings.Repeat("x", 40_000)), ts.appendValue(t, 9, 0, strings.Repeat("y", 700_000))
	ts.appendValue(t, 9, 1, strings.Repeat("z", 5000))
	socket := tcpClient(t, ts.listen(t))
	eachVersion(t, fetchAPI.served, func(t *testing.T, version int16) {
		req := fetchOf("big", 9, 0, 5)
		req.Version, req.IsolationLevel, req.Topics = version, int8(version%2), append(req.Topics,
			bigAt(0, 4), bigAt(1, 0), bigAt(0, 6))
		req.Topics[0].Partitions[0].PartitionMaxBytes, req.Topics[1].Partitions[0].PartitionMaxBytes = 50_000, 1000
		want, before := fetchOver(t, ts.conn(t), req), ts.Stats()
		if got := fetchOver(t, socket, req); !reflect.DeepEqual(got, want) {
			t.Errorf("got %d bytes, which differ from the %d bytes over a pipe", recordBytes(got), recordBytes(want))
		}
		after, all, inRegions := ts.Stats(), int64(recordBytes(want)), int64(len(first)+len(second))
		if version < regionFetchVersion {
			inRegions = 0
		}
		sent, out := after.SendfileBytes-before.SendfileBytes, after.Traffic.BytesOut-before.Traffic.BytesOut
		if sent != inRegions || out != all || after.Racks.UnknownBytes-before.Racks.UnknownBytes != all {
			t.Errorf("counted %d bytes, and %d with sendfile; want %d and %d", out, sent, all, inRegions)
		}
	})
}

func TestSendfileCountsAgainstTheQuota(t *testing.T) {
	ts, _, _ := newSendfileServer(t)
	ts.setQuota(t, eachClientID, fsm.ConsumerByteRate, 10_000)
	req := greedyFetch(0)
	req.SessionEpoch = 0
	resp := fetchOver(t, tcpClient(t, ts.listen(t)), req)
	if resp.ThrottleMillis < 30_000 || ts.Stats().SendfileBytes != int64(recordBytes(resp)) {
		t.Errorf("%d bytes, %d of them with sendfile, are throttled for %d ms",
			recordBytes(resp), ts.Stats().SendfileBytes, resp.ThrottleMillis)
	}
}

func TestSomeFetchesNeverUseSendfile(t *testing.T) {
	ca := pkitest.New(t)
	ts, batches, _ := newSendfileServer(t, func(c *Config) {
		c.Security = map[string]ListenerSecurity{"OUTSIDE": {TLS: openStore(t, ca, pki.Broker(1, "127.0.0.1"))}}
	})
	want := func(why string, conn *wire.Conn, req *kmsg.FetchRequest) {
		t.Helper()
		got := fetchOver(t, conn, req).Topics[0].Partitions[0].RecordBatches
		if !bytes.HasPrefix(got, batches[0]) || ts.Stats().SendfileBytes > 0 {
			t.Fatalf("%s: got %d bytes, %d of them with sendfile", why, len(got), ts.Stats().SendfileBytes)
		}
	}
	secure := tlsServer{ts, ca}
	want("TLS", wire.NewConn(secure.client(secure.socket(t, "OUTSIDE"), nil), wire.Options{Timeout: time.Minute}),
		greedyFetch(0))
	plain, follower := tcpClient(t, ts.listen(t)), greedyFetch(0)
	follower.ReplicaState.ID, follower.ReplicaState.Epoch = 2, 100
	want("a follower, which reads above the high watermark", plain, follower)
	ts.applyImage(fold(t, ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
		ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC,
		ResourceName: "big", Key: "cleanup.policy", Value: new("compact"),
	}}}}))
	want("a compacted topic", plain, greedyFetch(0))
}

// The file loses its end after the response has begun.
func TestAShortFileDuringSendfileMakesTheReplicaDamaged(t *testing.T) {
	ts, _, segment := newSendfileServer(t)
	client := ts.stalledClient(t, greedyFetch(0))
	if err := os.Truncate(segment, 200_000); err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if _, err := got.ReadFrom(client); err != nil || got.Len() > 201_000 {
		t.Fatalf("got %d bytes and then %v, want the connection to end with the file", got.Len(), err)
	}
	if s := ts.manager().Stats(); s.Damaged != 1 || s.DirectoriesOffline != 0 {
		t.Errorf("%d damaged replicas and %d offline directories, want 1 and 0", s.Damaged, s.DirectoriesOffline)
	}
	code := ask[*kmsg.FetchResponse](t, ts, greedyFetch(0), 12).Topics[0].Partitions[0].ErrorCode
	if code != kerr.KafkaStorageError.Code {
		t.Errorf("the next fetch gets error %d", code)
	}
}

func TestAStalledConsumerDoesNotKeepADeletedSegment(t *testing.T) {
	ts, _, _ := newSendfileServer(t, func(c *Config) { c.Limits.TransferTimeout = time.Second })
	ts.appendValue(t, 9, 1, strings.Repeat("z", 2*partlog.RegionBytesMin-1000))
	req := greedyFetch(0)
	req.Topics = []kmsg.FetchRequestTopic{bigAt(1, 0)}
	dir := ts.manager().LogDirs(func(string, int32) bool { return false })[0].Path
	ts.stalledClient(t, req)
	ts.applyImage(withoutTopic(t, ts.image(), uuid(9)))
	ts.running.Wait() // the write deadline ends the connection
	open, err := filepath.Glob("/proc/self/fd/*")
	if err != nil || ts.Stats().SendfileBytes == 0 {
		t.Fatalf("%d bytes were sent with sendfile: %v", ts.Stats().SendfileBytes, err)
	}
	for _, fd := range open {
		if name, _ := os.Readlink(fd); strings.HasPrefix(name, dir) && strings.Contains(name, ".log") {
			t.Errorf("%s is still open", name)
		}
	}
}

// stalledClient sends a request on a socket with small buffers, and reads only the first byte of the response.
func (ts *testServer) stalledClient(t *testing.T, req *kmsg.FetchRequest) net.Conn {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		// before the handshake
		return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<10) })
	}}
	client, err := dialer.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	server, err := l.AcceptTCP()
	if err == nil {
		err = server.SetWriteBuffer(8 << 10)
	}
	if err == nil {
		ts.start(server, "PLAINTEXT")
		_, err = client.Write(wire.FormatRequest(req, "stalled", 1))
	}
	if err == nil {
		_, err = client.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestAConnectionGetsTheConfiguredSendBuffer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	newConn(&Server{limits: Limits{SendBufferBytes: 50_000}}, socket, "PLAINTEXT")
	raw, err := socket.SyscallConn()
	var got int
	if err == nil {
		_ = raw.Control(func(fd uintptr) { got, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) })
	}
	if got != 100_000 { // Linux doubles the value
		t.Errorf("SO_SNDBUF is %d, want 100000: %v", got, err)
	}
}
