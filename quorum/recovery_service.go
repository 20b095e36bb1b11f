package quorum

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// recoveryService implements the RecoveryService, both before and after init.
type recoveryService struct {
	quorumv1.UnimplementedRecoveryServiceServer
	node *Node
}

// recoveryPending explains why a node with a prepared recovery is not ready.
const recoveryPending = "a recovery is prepared and Raft is stopped: repeat `skiff quorum recover` to complete it, or add --abandon to cancel it"

// Inspect describes the node's disk and the brokers that have reported to it.
func (s *recoveryService) Inspect(ctx context.Context, req *quorumv1.InspectRequest) (_ *quorumv1.InspectResponse, err error) {
	n, v := s.node, s.node.view.Load()
	out := &quorumv1.InspectResponse{Status: n.statusProto(), UptimeMs: time.Since(n.opened).Milliseconds()}
	if v.plan != nil {
		if out.Report, err = identity.ReadReport(n.cfg.DataDir, v.plan.ID); err != nil {
			return nil, status.Errorf(codes.Internal, "read the report of the recovery: %v", err)
		}
	}
	if req.GetDisk() && (v.formatted || v.recovering) {
		if out.Disk, err = n.summarizeDisk(ctx); err != nil {
			return nil, status.Errorf(codes.Internal, "read the disk: %v", err)
		}
	}
	out.Brokers = n.positions.newerThan(positionTTL)
	m := n.member.Load()
	for _, p := range out.GetBrokers() {
		// A node that has not detected a rollback may just be behind a broker, so it compares only offsets that it has.
		overlaps := p.GetAgeMs() <= rollbackTTL.Milliseconds() &&
			p.GetApplied().GetNextMetadataOffset() <= out.GetStatus().GetNextMetadataOffset()
		p.Lost = m != nil && (overlaps || out.GetStatus().GetRolledBack() != "") && m.rollback.lacksPosition(ctx, p)
	}
	return out, nil
}

func (n *Node) summarizeDisk(ctx context.Context) (*quorumv1.DiskSummary, error) {
	release, err := n.acquireSave(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	applied := n.Image()
	state, err := raftstore.ReadOwnDisk(n.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	summary, err := state.Summary(n.cfg.DataDir, applied)
	for _, m := range summary.GetMembers() {
		address := n.book.Public(transport.PeerID{NodeID: m.GetNodeId(), Directory: fsm.UUID(m.GetDirectoryId())})
		if address != "" {
			m.Addresses = []string{address}
		}
	}
	return summary, err
}

// PrepareRecovery stores the plan of a recovery, and stops Raft if it is running.
func (s *recoveryService) PrepareRecovery(ctx context.Context, req *quorumv1.PrepareRecoveryRequest) (*quorumv1.PrepareRecoveryResponse, error) {
	p, err := identity.PlanFromProto(req.GetPlan())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan: %v", err)
	}
	n := s.node
	refused := n.refuseIfServing(ctx)
	if refused == "" {
		err = n.exclusively(ctx, func() (err error) {
			if refused, err = n.identity.PrepareRecovery(p, req.GetReport()); n.identity.Replacing() != nil {
				if err := n.stopMember(); err != nil {
					return err
				}
			}
			return err
		})
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "prepare the recovery: %v", err)
	}
	n.logger.Warn("received recovery plan", "plan", p.ID, "lineage", p.LineageID().String(), "refusal", refused)
	return &quorumv1.PrepareRecoveryResponse{Refusal: refused}, nil
}

// refuseIfServing returns a refusal if this node has a leader, unless that leader has detected a rollback. The tool
// checks much more. This prevents mistakes, not attacks: without TLS, the caller can forge the report of a rollback.
func (n *Node) refuseIfServing(ctx context.Context) string {
	m := n.member.Load()
	if m == nil {
		return ""
	}
	leader, ok := m.raft.leader()
	if !ok || m.rollback.reason() != "" {
		return ""
	}
	if leader != m.local.self {
		if found, err := m.peers.find(ctx, leader); err == nil && found.status.GetRolledBack() != "" {
			return ""
		}
	}
	return fmt.Sprintf("node %d needs no recovery: node %d leads its quorum", m.local.self.NodeID, leader.NodeID)
}

// stopMember stops Raft. The node then serves the same calls as before init. It must run inside n.exclusively.
func (n *Node) stopMember() error {
	m := n.member.Load()
	if m == nil {
		return nil
	}
	n.publish()
	m.disconnect()
	n.member.Store(nil)
	if err := m.stop(); err != nil {
		n.fail(exit.Broken("restart the node and repeat `skiff quorum recover`", "stop Raft for a recovery: %w", err))
		return err
	}
	n.awaitPlan()
	return nil
}

// AbandonRecovery removes a prepared plan, and starts Raft again if the node was a member.
func (s *recoveryService) AbandonRecovery(ctx context.Context, req *quorumv1.AbandonRecoveryRequest) (*quorumv1.AbandonRecoveryResponse, error) {
	id, err := fsm.UUIDFromBytes(req.GetPlanId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "plan id: %v", err)
	}
	n, refused := s.node, ""
	err = n.exclusively(ctx, func() (err error) {
		refused, err = n.identity.Abandon(id.String())
		if err == nil && n.identity.Formatted() && n.member.Load() == nil {
			if err = n.startMember(); err == nil {
				n.drain(n.initServer.Swap(nil))
			}
		}
		if err != nil {
			n.fail(exit.Broken("restart the node", "abandon the recovery: %w", err))
		}
		return err
	})
	if err != nil {
		return nil, status.Errorf(codes.Internal, "abandon the recovery: %v", err)
	}
	n.logger.Info("received request to abandon a recovery", "plan", id.String(), "refusal", refused)
	return &quorumv1.AbandonRecoveryResponse{Refusal: refused}, nil
}

type downloadStream = grpc.ServerStreamingServer[quorumv1.DownloadCopyResponse]

// DownloadCopy sends the metadata on this node's disk, or a broker's. SaveSnapshot would miss entries, because a
// restarted node applies its log only when it has a leader.
func (s *recoveryService) DownloadCopy(req *quorumv1.DownloadCopyRequest, stream downloadStream) error {
	release, err := s.node.acquireSave(stream.Context())
	if err != nil {
		return err
	}
	defer release()
	save := &snapshotSave{sent: make(chan error, 1)}
	out := bufio.NewWriterSize(downloadWriter{stream, save}, savePieceBytes)
	go func() {
		save.sent <- s.node.cfg.Panics.Catch("DownloadCopy", func() error {
			if err := s.node.writeCopy(stream.Context(), req, out); err != nil {
				return err
			}
			return out.Flush()
		})
	}()
	return save.await(stream.Context())
}

func (n *Node) writeCopy(ctx context.Context, req *quorumv1.DownloadCopyRequest, to io.Writer) error {
	if _, ok := req.GetSource().(*quorumv1.DownloadCopyRequest_BrokerId); ok {
		return n.relays.receive(ctx, req.GetBrokerId(), to)
	}
	img, err := raftstore.ReadImageAt(n.cfg.DataDir, req.GetNextMetadataOffset())
	if err != nil {
		return status.Errorf(codes.FailedPrecondition, "read the disk: %v", err)
	}
	return fsm.WriteSnapshot(img, to)
}

// acquireSave waits for a slot in n.saves. Each download or inspection keeps a whole image in memory, so few may run.
func (n *Node) acquireSave(ctx context.Context) (release func(), err error) {
	select {
	case n.saves <- struct{}{}:
		return func() { <-n.saves }, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// downloadWriter writes to a DownloadCopy stream, and counts the bytes for the stall timeout of save.
type downloadWriter struct {
	stream downloadStream
	save   *snapshotSave
}

// Write sends p in chunks.
func (w downloadWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, savePieceBytes) {
		if err := w.stream.Send(&quorumv1.DownloadCopyResponse{Data: chunk}); err != nil {
			return n, err
		}
		w.save.bytes.Add(int64(len(chunk)))
		n += len(chunk)
	}
	return n, nil
}

// UploadCopy passes a broker's image to the DownloadCopy call that is waiting for it.
func (s *recoveryService) UploadCopy(stream grpc.ClientStreamingServer[quorumv1.UploadCopyRequest, quorumv1.UploadCopyResponse]) error {
	part, err := stream.Recv()
	if err != nil {
		return err
	}
	to := s.node.relays.remove(func(r relay) bool { return r.brokerID == part.GetBrokerId() })
	if to == nil {
		return status.Errorf(codes.FailedPrecondition, "no recovery is waiting for the metadata of broker %d",
			part.GetBrokerId())
	}
	for err == nil {
		if _, err = to.Write(part.GetData()); err == nil {
			part, err = stream.Recv()
		}
	}
	to.CloseWithError(err)
	if !errors.Is(err, io.EOF) {
		return err
	}
	return stream.SendAndClose(&quorumv1.UploadCopyResponse{})
}

// uploadTimeout is how long a broker may take to start its upload.
const uploadTimeout = 15 * time.Second

// relays connects downloads to the uploads of brokers. The quorum never calls a broker, so a download waits until the
// broker's next report. It is safe for concurrent use, and savesMax limits its size.
type relays struct {
	mu      sync.Mutex
	waiting []relay // guarded by mu
}

type relay struct {
	brokerID int32
	pipe     *io.PipeWriter
}

// receive copies the next upload of a broker.
func (r *relays) receive(ctx context.Context, brokerID int32, to io.Writer) error {
	from, pipe := io.Pipe()
	defer from.Close()
	r.mu.Lock()
	r.waiting = append(r.waiting, relay{brokerID, pipe})
	r.mu.Unlock()
	own := func(o relay) bool { return o.pipe == pipe }
	defer r.remove(own)
	timer := time.AfterFunc(uploadTimeout, func() {
		if r.remove(own) != nil {
			pipe.CloseWithError(status.Errorf(codes.DeadlineExceeded, "broker %d did not send its metadata within %s",
				brokerID, uploadTimeout))
		}
	})
	defer timer.Stop()
	stop := context.AfterFunc(ctx, func() { pipe.CloseWithError(ctx.Err()) })
	defer stop()
	_, err := io.Copy(to, from)
	return err
}

func (r *relays) isWaiting(brokerID int32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.waiting, func(o relay) bool { return o.brokerID == brokerID })
}

// remove removes the first matching relay and returns its pipe, or nil.
func (r *relays) remove(match func(relay) bool) *io.PipeWriter {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.waiting, match)
	if i < 0 {
		return nil
	}
	pipe := r.waiting[i].pipe
	r.waiting = slices.Delete(r.waiting, i, i+1)
	return pipe
}
