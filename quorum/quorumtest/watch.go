package quorumtest

import (
	"bytes"
	"context"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// watchPause is the delay before reconnecting.
const watchPause = 20 * time.Millisecond

// Watch follows each node on a separate stream until the test ends, and records the streams in a History.
func (c *Cluster) Watch() *History {
	h := NewHistory()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{}, len(c.Nodes))
	for _, n := range c.Nodes {
		w := &watcher{cluster: c, addr: n.Addr, stream: h.Stream(n.Name)}
		go func() {
			defer func() { ended <- struct{}{} }()
			w.run(ctx)
		}()
	}
	c.t.Cleanup(func() {
		cancel()
		for range cap(ended) {
			<-ended
		}
	})
	c.Await("a first snapshot on every stream", func() bool { return h.began() == len(c.Nodes) })
	return h
}

// CheckHistory waits until all nodes and streams have converged, and fails the test if h is inconsistent.
func (c *Cluster) CheckHistory(h *History) {
	c.t.Helper()
	c.AwaitSame()
	c.Await("every stream to catch up", func() bool {
		active := c.Active()
		return active != nil && h.arrived(active.Image().NextOffset())
	})
	if err := h.Check(c.Active().Image()); err != nil {
		c.t.Errorf("inconsistent history:\n%v\n%s", err, c.Describe())
	}
}

// began counts the streams that have an image.
func (h *History) began() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, s := range h.streams {
		if s.image != nil {
			n++
		}
	}
	return n
}

// arrived reports whether every stream has reached the offset.
func (h *History) arrived(next int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.streams {
		if s.image == nil || s.image.NextOffset() != next {
			return false
		}
	}
	return true
}

// watcher follows one node.
type watcher struct {
	cluster *Cluster
	addr    string
	stream  *Stream
}

// run reconnects until ctx is done.
func (w *watcher) run(ctx context.Context) {
	conn := w.cluster.Conn("watcher", w.addr)
	defer conn.Close()
	for ctx.Err() == nil {
		w.follow(ctx, controllerv1.NewMetadataServiceClient(conn))
		conn.ResetConnectBackoff()
		sleep.For(ctx, watchPause)
	}
}

// follow records one connection's messages.
func (w *watcher) follow(ctx context.Context, service controllerv1.MetadataServiceClient) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lineage, next := w.stream.Position()
	request := &controllerv1.FollowRequest{Follower: "watcher", NextMetadataOffset: next}
	if !lineage.IsZero() {
		request.Lineage = lineage.Proto()
	}
	stream, err := service.Follow(ctx, request)
	if err != nil {
		return
	}
	var snapshot bytes.Buffer
	for {
		told, err := stream.Recv()
		if err != nil {
			return
		}
		switch k := told.GetKind().(type) {
		case *controllerv1.FollowResponse_SnapshotBegin:
			snapshot.Reset()
		case *controllerv1.FollowResponse_SnapshotBytes:
			snapshot.Write(k.SnapshotBytes.GetData())
		case *controllerv1.FollowResponse_SnapshotEnd:
			w.restore(&snapshot)
		case *controllerv1.FollowResponse_Entry:
			w.stream.Entry(k.Entry)
		case *controllerv1.FollowResponse_Beat:
			w.stream.Beat(k.Beat)
		}
	}
}

func (w *watcher) restore(snapshot *bytes.Buffer) {
	img, err := fsm.ReadSnapshot(snapshot)
	if err != nil {
		w.cluster.t.Errorf("%s sent a snapshot that cannot be read: %v", w.stream.name, err)
		return
	}
	w.stream.Snapshot(img)
}
