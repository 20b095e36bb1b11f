package quorum

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// readsMax limits the concurrent calls of ReadMetadata (I20). They do not share the limit of SaveSnapshot, because
// users with few rights could then block backups.
const readsMax = 16

// healthService implements the HealthService.
type healthService struct {
	quorumv1.UnimplementedHealthServiceServer
	image     func() *fsm.Image
	sendImage imageSender
	// reads is the semaphore of ReadMetadata.
	reads chan struct{}

	mu sync.Mutex
	// latest is guarded by mu. It has only brokers that were registered when the newest entry was added.
	latest map[int32]receivedHealth
}

type receivedHealth struct {
	health *quorumv1.BrokerHealth
	at     time.Time
}

func newHealthService(image func() *fsm.Image, send imageSender) *healthService {
	return &healthService{image: image, sendImage: send, reads: make(chan struct{}, readsMax), latest: map[int32]receivedHealth{}}
}

// ReportHealth stores the report of a registered broker.
func (s *healthService) ReportHealth(_ context.Context, req *quorumv1.ReportHealthRequest) (*quorumv1.ReportHealthResponse, error) {
	if size := proto.Size(req.GetHealth()); size > client.HealthBytesMax {
		return nil, status.Errorf(codes.InvalidArgument, "the report has %d bytes; the limit is %d",
			size, client.HealthBytesMax)
	}
	img := s.image()
	if img == nil {
		return nil, answerUnformatted(nil, nil)
	}
	if b, ok := img.Broker(req.GetBrokerId()); !ok || b.Epoch > req.GetHealth().GetBrokerEpoch() {
		return nil, status.Errorf(codes.FailedPrecondition, "broker %d is not registered with broker epoch %d",
			req.GetBrokerId(), req.GetHealth().GetBrokerEpoch())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.latest[req.GetBrokerId()]; !known {
		maps.DeleteFunc(s.latest, func(id int32, _ receivedHealth) bool { _, ok := img.Broker(id); return !ok })
	}
	s.latest[req.GetBrokerId()] = receivedHealth{req.GetHealth(), time.Now()}
	return &quorumv1.ReportHealthResponse{}, nil
}

// ListHealth returns the latest report of each registered broker.
func (s *healthService) ListHealth(context.Context, *quorumv1.ListHealthRequest) (*quorumv1.ListHealthResponse, error) {
	img := s.image()
	if img == nil {
		return nil, answerUnformatted(nil, nil)
	}
	resp := &quorumv1.ListHealthResponse{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := range img.Brokers() {
		if r, ok := s.latest[b.ID]; ok {
			resp.Reports = append(resp.Reports,
				&quorumv1.HealthReport{BrokerId: b.ID, AgeMs: time.Since(r.at).Milliseconds(), Health: r.health})
		}
	}
	return resp, nil
}

// ReadMetadata streams the public part of an image.
func (s *healthService) ReadMetadata(req *quorumv1.ReadMetadataRequest, stream grpc.ServerStreamingServer[quorumv1.ReadMetadataResponse]) error {
	return s.sendImage(stream.Context(), s.reads, req.GetAsOf(), func(img *fsm.Image, save *snapshotSave) error {
		return save.write(img.Public(), func(piece []byte) error { return stream.Send(&quorumv1.ReadMetadataResponse{Data: piece}) })
	})
}
