package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// What a command reads is at least as new as what the active controller had when the command began: an operator sees what he
// was just told, whichever node answers. Where that cannot be had, because no controller is active or a broker stays behind, the
// command says so and tells what there is.

const (
	// presentPatience bounds the wait for an active controller, and for brokers that are behind it. How far brokers are is known
	// from their heartbeats, which come every 1.5 s by default.
	presentPatience = 3 * time.Second
	// presentPoll is how often that is looked at.
	presentPoll = 50 * time.Millisecond
)

// briefly is presentPatience, or a third of what the whole command may take.
func (f *finder) briefly(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(presentPatience, f.timeout/3))
}

// present is the metadata as the active controller has it.
func (f *finder) present(ctx context.Context, c *client.Client, controllers []string) (*fsm.Image, error) {
	asking, cancel := f.briefly(ctx)
	defer cancel()
	target := int64(-1) // the source's own
	status, unknown := c.ActiveStatus(asking)
	if unknown == nil {
		target = status.GetNextMetadataOffset()
	}
	img, err := image(ctx, c, target)
	switch {
	case img == nil && unknown != nil:
		return nil, refusedBy("read the metadata", unknown)
	case img == nil:
		return nil, config.Failed("`skiff quorum status` asks each node", "no metadata from the quorum at %s: %v", strings.Join(controllers, ", "), err)
	case unknown != nil:
		fmt.Fprintf(f.stderr, "warning: no controller is active; this is the metadata up to offset %d, and may be old\n", img.AppliedOffset())
	case img.NextOffset() < target:
		fmt.Fprintf(f.stderr, "warning: this is the metadata up to offset %d; the active controller has it up to %d\n", img.AppliedOffset(), target-1)
	}
	return img, nil
}

// image follows the quorum until it has the metadata before the offset target, or, if that is -1, what its source has. A
// follower without a past is sent a snapshot, which may be a little old, and then what came after it.
func image(ctx context.Context, c *client.Client, target int64) (*fsm.Image, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var img *fsm.Image
	enough := func(target int64) {
		if img != nil && target >= 0 && img.NextOffset() >= target {
			cancel()
		}
	}
	err := c.Follow(ctx, client.FollowConfig{
		Name: "skiff",
		Position: func() (fsm.LineageID, int64) {
			img = nil // each stream begins anew
			return fsm.LineageID{}, 0
		},
		Snapshot: func(i *fsm.Image) error {
			img = i
			enough(target)
			return nil
		},
		Entry: func(e *controllerv1.EntryApplied) (err error) {
			img, err = foldEntry(img, e)
			enough(target)
			return err
		},
		Beat: func(b *controllerv1.Beat) {
			if target < 0 {
				enough(b.GetNextMetadataOffset())
			}
		},
	})
	return img, err
}

// foldEntry is the image after an entry that took effect.
func foldEntry(img *fsm.Image, e *controllerv1.EntryApplied) (*fsm.Image, error) {
	if img == nil {
		return nil, errors.New("an entry came before the snapshot")
	}
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return img, err
	}
	r := fsm.Follow(img, fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
	switch {
	case r.Mismatch != nil:
		return img, fmt.Errorf("the entry at metadata offset %d does not follow: %w", e.GetFirstMetadataOffset(), r.Mismatch)
	case r.Err != nil:
		return img, fmt.Errorf("the entry at metadata offset %d does not fold: %w", e.GetFirstMetadataOffset(), r.Err)
	}
	return r.Image, nil
}

// standing is how far the cluster is.
type standing struct {
	next    int64           // the metadata offset that comes next on the active controller
	brokers map[int32]int64 // the same on each broker, as its heartbeats say
}

// standing asks the quorum if it is known where that is, and otherwise a broker.
func (f *finder) standing(ctx context.Context, c *client.Client, cl *kgo.Client) (standing, error) {
	s := standing{brokers: make(map[int32]int64)}
	if c != nil {
		status, err := c.ActiveStatus(ctx)
		if err != nil {
			return s, err
		}
		for _, o := range status.GetObservers() {
			s.brokers[o.GetBrokerId()] = o.GetNextMetadataOffset()
		}
		s.next = status.GetNextMetadataOffset()
		return s, nil
	}
	req, topic := kmsg.NewPtrDescribeQuorumRequest(), kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic, topic.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{kmsg.NewDescribeQuorumRequestTopicPartition()}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return s, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return s, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return s, errors.New("the broker describes no quorum")
	}
	p := resp.Topics[0].Partitions[0]
	for _, o := range p.Observers {
		s.brokers[o.ReplicaID] = o.LogEndOffset
	}
	s.next = p.HighWatermark
	return s, kerr.ErrorForCode(p.ErrorCode)
}

// kafkaReads runs what a command reads from the brokers, once each of them has what the active controller has now.
func (f *finder) kafkaReads(cmd *cobra.Command, do func(context.Context, *kadm.Client) error) error {
	ctx, cancel := f.within(cmd)
	defer cancel()
	return f.connected(ctx, func(cl *kgo.Client) error {
		behind := f.awaitBrokers(ctx, cl)
		err := do(ctx, f.admin(cl))
		if err == nil && behind != nil {
			fmt.Fprintln(f.stderr, "warning: this may be old:", behind)
		}
		return err
	})
}

// awaitBrokers waits until every broker that clients are told of has what the active controller has now. The error says why
// that is not so.
func (f *finder) awaitBrokers(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := f.briefly(ctx)
	defer cancel()
	c, _, err := f.quorum()
	if err == nil {
		defer c.Close()
	}
	target := int64(-1)
	ticker := time.NewTicker(presentPoll)
	defer ticker.Stop()
	for {
		now, err := f.standing(ctx, c, cl)
		if err != nil {
			return fmt.Errorf("no controller is active: %w", err)
		}
		if target < 0 {
			target = now.next
		}
		served, err := kadm.NewClient(cl).BrokerMetadata(ctx)
		if err != nil {
			return err
		}
		var behind error
		for _, id := range served.Brokers.NodeIDs() {
			if has, heard := now.brokers[id]; !heard || has < target {
				behind = fmt.Errorf("broker %d is behind metadata offset %d", id, target-1)
			}
		}
		if behind == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return behind
		case <-ticker.C:
		}
	}
}
