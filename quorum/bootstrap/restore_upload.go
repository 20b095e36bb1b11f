package bootstrap

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// stagePartBytes is the size of one upload message.
	stagePartBytes = 256 << 10
	// stageStall is how long a node may take to accept a message or to verify the snapshot.
	stageStall = 2 * time.Minute
)

// measured is a writer that computes size and checksum.
type measured struct {
	hash hash.Hash
	size int64
}

func (m *measured) Write(p []byte) (int, error) {
	m.size += int64(len(p))
	return m.hash.Write(p)
}

// stageAll uploads the snapshot concurrently to all voters that have not committed the plan.
func (f *flow) stageAll(ctx context.Context) error {
	if f.restore == nil {
		return nil
	}
	errs := make([]error, len(f.voters))
	var all sync.WaitGroup
	for i, v := range f.voters {
		if !f.formatted(v) || f.restore.inPlace {
			all.Go(func() { errs[i] = f.stage(ctx, v) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// stage uploads the snapshot to one voter.
func (f *flow) stage(ctx context.Context, v Voter) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(stageStall, cancel)
	defer watch.Stop()
	refusal, err := f.send(ctx, v, watch)
	if err != nil {
		return fmt.Errorf("upload the snapshot to node %d at %s: %w; repeat the command to resume", v.NodeID, v.Address, err)
	}
	if refusal != "" {
		return exit.Refused("check the node with skiff quorum status", "node %d at %s rejected the snapshot: %s",
			v.NodeID, v.Address, refusal)
	}
	return nil
}

// send streams the image. The node responds early if it already has the snapshot or rejects it.
func (f *flow) send(ctx context.Context, v Voter, watch *time.Timer) (refusal string, err error) {
	client, err := f.nodes.client(v.Address)
	if err != nil {
		return "", err
	}
	stream, err := client.StageSnapshot(ctx)
	if err != nil {
		return "", err
	}
	parts := &stageWriter{stream: stream, watch: watch, report: func(sent int64) {
		f.opts.Advance(Phase{Name: fmt.Sprint("uploading to node ",
			v.NodeID), Done: sent, Total: f.restore.snapshot.GetSizeBytes(), Unit: "bytes"})
	}}
	first := &quorumv1.StageSnapshotRequest{PlanId: f.plan.GetPlanId(), Snapshot: f.plan.GetSnapshot(), Recovery: f.restore.inPlace}
	err = stream.Send(first)
	if err == nil {
		out := bufio.NewWriterSize(parts, stagePartBytes)
		err = errors.Join(fsm.WriteSnapshot(f.restore.image, out), out.Flush())
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	watch.Reset(stageStall)
	resp, err := stream.CloseAndRecv()
	return resp.GetRefusal(), err
}

// stageWriter writes to an upload stream and reports progress.
type stageWriter struct {
	stream interface {
		Send(*quorumv1.StageSnapshotRequest) error
	}
	watch  *time.Timer
	sent   int64
	report func(sent int64)
}

// Write sends p as parts of at most stagePartBytes.
func (w *stageWriter) Write(p []byte) (n int, err error) {
	for len(p) > 0 {
		part := p[:min(len(p), stagePartBytes)]
		if err := w.stream.Send(&quorumv1.StageSnapshotRequest{Data: part}); err != nil {
			return n, err
		}
		w.watch.Reset(stageStall)
		n, p, w.sent = n+len(part), p[len(part):], w.sent+int64(len(part))
		w.report(w.sent)
	}
	return n, nil
}
