package inspect

import (
	"context"
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// fencingEvents is the number of broker events that are searched for the reason of a fencing.
const fencingEvents = 5000

// FencingFacts returns the metadata as [Cluster.ImageAt] does, and why its brokers are fenced.
func (c *Cluster) FencingFacts(ctx context.Context, moment string) (Result[explain.Facts], error) {
	img, err := c.ImageAt(ctx, moment)
	r := Result[explain.Facts]{explain.Facts{Image: img.Value}, img.Warnings}
	if err != nil {
		return r, err
	}
	if r.Value.Fencings, err = c.Fencings(ctx, img.Value); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("cannot read the reasons for fenced brokers: ", err))
	}
	return r, nil
}

// Fencings returns the registrations of the brokers that are fenced in img.
func (c *Cluster) Fencings(ctx context.Context, img *fsm.Image) ([]*quorumv1.HistoryEvent, error) {
	var ids []int32
	for b := range img.Brokers() {
		if b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return c.Registrations(ctx, img, ids)
}

// Registrations returns the registration and fencing events of the brokers, using a single history request.
func (c *Cluster) Registrations(ctx context.Context, img *fsm.Image, ids []int32) ([]*quorumv1.HistoryEvent, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	history, err := c.Events(ctx, UpTo(img, &quorumv1.HistoryRequest{BrokerIds: ids, Registrations: true, Newest: fencingEvents}))
	return history.List, err
}
