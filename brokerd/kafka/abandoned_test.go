package kafka

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// listenUnix returns a socket that, unlike TCP, delivers a close synchronously. Closing it removes its file. A path in
// t.TempDir could exceed the 104 bytes that macOS allows.
func listenUnix(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("unix", "/tmp/skiff-"+rand.Text())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// serveAfterClose simulates a paused broker: the client sends req and closes its side of the connection before the
// server reads from it. It returns the bytes that the server sent.
func (ts *testServer) serveAfterClose(t *testing.T, req kmsg.Request) []byte {
	t.Helper()
	l := listenUnix(t)
	defer l.Close()
	client, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = client.Write(wire.FormatRequest(req, "c", 1))
	if err := errors.Join(err, client.(*net.UnixConn).CloseWrite()); err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	ts.start(accepted, "PLAINTEXT")
	sent, err := io.ReadAll(client)
	if err != nil {
		t.Fatal(err)
	}
	return sent
}

func TestAbandonedChangesAreDropped(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.controller.remove = func(ctx context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error) {
		t.Error("DeleteTopics was forwarded")
		return refuseDelete(ctx, req)
	}
	ts.replicas.remove = func(context.Context, []replica.RecordDeletion) []replica.RecordsDeleted {
		t.Error("records were deleted")
		return nil
	}
	for _, req := range []kmsg.Request{
		&kmsg.DeleteTopicsRequest{TopicNames: []string{"foo"}}, deletionOf("foo", 0, -1),
		kmsg.NewPtrIncrementalAlterConfigsRequest(), kmsg.NewPtrDeleteGroupsRequest(),
	} {
		if len(ts.serveAfterClose(t, req)) > 0 {
			t.Errorf("%T was handled", req)
		}
	}
	if len(ts.serveAfterClose(t, kmsg.NewPtrMetadataRequest())) == 0 {
		t.Error("a read-only request was dropped")
	}
}

// A producer that has timed out sends its records again. With acks=0 it has just finished.
func TestAnAbandonedProduceThatWaitedForItsQuotaIsNotWrittenTwice(t *testing.T) {
	t.Parallel()
	for acks, want := range map[int16]bool{0: true, 1: false} {
		ts := newTestServer(t, nil)
		ts.setQuota(t, eachClientID, fsm.ProducerByteRate, 1000)
		var appended atomic.Bool
		ts.replicas.appending = func() { appended.Store(true) }
		quota := ts.image().ClientQuota("ANONYMOUS", "c", fsm.ProducerByteRate)
		ts.quotas.update(quota, func(b *quotaBucket) { b.used, b.pausedUntil = 11_000, b.at.Add(time.Second) })
		if ts.serveAfterClose(t, produceKB(t, 1, acks)); appended.Load() != want {
			t.Errorf("acks=%d: appended is %t", acks, !want)
		}
	}
}
