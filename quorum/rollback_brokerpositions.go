package quorum

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/internal/principal"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// Limits of the brokers' reports (I20).
const (
	positionsMax     = 1024
	positionBytesMax = 512
	// positionTTL is long, because the report of a broker that has stopped still proves what was committed.
	positionTTL = 24 * time.Hour
)

// brokerPositions holds the latest report of each broker that has been without an active controller. It is safe for
// concurrent use, and the zero value is empty.
type brokerPositions struct {
	mu     sync.Mutex
	latest map[int32]reportedPosition // guarded by mu
}

type reportedPosition struct {
	*quorumv1.BrokerPosition
	received time.Time
	// sender is zero without TLS.
	sender principal.Peer
}

// record stores a report. At the limit it evicts the oldest one.
func (b *brokerPositions) record(p *quorumv1.BrokerPosition, sender principal.Peer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.latest == nil {
		b.latest = map[int32]reportedPosition{}
	}
	b.latest[p.GetBrokerId()] = reportedPosition{p, time.Now(), sender}
	if len(b.latest) > positionsMax {
		oldest := slices.MinFunc(slices.Collect(maps.Values(b.latest)), func(x, y reportedPosition) int { return x.received.Compare(y.received) })
		delete(b.latest, oldest.GetBrokerId())
	}
}

// dropDenied drops the reports of denied certificates, so that a false one cannot mislead a later recovery.
func (b *brokerPositions) dropDenied(list principal.DenyList) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.latest, func(_ int32, r reportedPosition) bool {
		_, denied := list.Covers(r.sender)
		return denied
	})
}

// newerThan returns copies of the reports up to the given age, ordered by broker id.
func (b *brokerPositions) newerThan(maxAge time.Duration) []*quorumv1.BrokerPosition {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []*quorumv1.BrokerPosition
	for _, r := range b.latest {
		if age := time.Since(r.received); age <= maxAge {
			p := proto.CloneOf(r.BrokerPosition)
			p.AgeMs = age.Milliseconds()
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(x, y *quorumv1.BrokerPosition) int { return cmp.Compare(x.GetBrokerId(), y.GetBrokerId()) })
	return list
}

// ReportPosition records a broker's position.
func (s *recoveryService) ReportPosition(ctx context.Context, req *quorumv1.ReportPositionRequest) (*quorumv1.ReportPositionResponse, error) {
	p := req.GetPosition()
	if size := proto.Size(p); size > positionBytesMax {
		return nil, status.Errorf(codes.InvalidArgument, "the position has %d bytes; the limit is %d", size, positionBytesMax)
	}
	if _, err := recovery.FromBroker(p); err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "invalid position: %v", err)
	}
	sender, _ := rpc.PeerOf(ctx)
	s.node.positions.record(p, sender)
	resp := &quorumv1.ReportPositionResponse{Upload: s.node.relays.isWaiting(p.GetBrokerId())}
	if m := s.node.member.Load(); m != nil {
		m.rollback.reported(ctx, p)
		resp.RolledBack = m.rollback.reason()
	}
	return resp, nil
}
