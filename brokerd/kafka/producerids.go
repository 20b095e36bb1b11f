package kafka

import (
	"context"
	"fmt"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// producerIDs issues producer ids from blocks that it reserves at the controller. The rest of a block is discarded when
// the process exits.
type producerIDs struct {
	// turn is a lock whose waiters can be canceled. It guards first and count.
	turn chan struct{}
	// first and count describe the unused part of the block.
	first int64
	count int32
	// reserve requests a new block.
	reserve func(ctx context.Context) (first int64, count int32, err error)
}

func newProducerIDs(reserve func(context.Context) (int64, int32, error)) *producerIDs {
	p := &producerIDs{turn: make(chan struct{}, 1), reserve: reserve}
	p.turn <- struct{}{}
	return p
}

// next returns a unique id. If the block is used up, one caller reserves another while the others wait.
func (p *producerIDs) next(ctx context.Context) (int64, error) {
	select {
	case <-p.turn:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	defer func() { p.turn <- struct{}{} }()
	if p.count == 0 {
		first, count, err := p.reserve(ctx)
		if err != nil {
			return 0, err
		}
		if first < 0 || count <= 0 {
			return 0, fmt.Errorf("controller returned an invalid producer id block: count %d, first id %d", count, first)
		}
		p.first, p.count = first, count
	}
	id := p.first
	p.first++
	p.count--
	return id, nil
}

func (s *Server) reserveProducerIDs(ctx context.Context) (int64, int32, error) {
	resp, err := s.config.Controller.ReserveProducerIDs(ctx, &controllerv1.ReserveProducerIDsRequest{
		BrokerId:    s.config.NodeID,
		BrokerEpoch: s.config.BrokerEpoch(),
	})
	if err != nil {
		return 0, 0, fmt.Errorf("reserve producer ids: %w", err)
	}
	return resp.GetFirstProducerId(), resp.GetCount(), nil
}
