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

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Commands read their own writes: `topic describe` right after `topic create` shows the topic, whichever node responds.
// To ensure that, a command gets the active controller's metadata offset and waits until its source has reached it. If
// there is no controller or a broker lags, the command prints the result with a warning.

const (
	// catchUpTimeout bounds the wait for an active controller and for lagging brokers. Brokers report their offset in
	// heartbeats, so it covers two default heartbeat intervals.
	catchUpTimeout = 3 * time.Second
	pollInterval   = 50 * time.Millisecond
)

// withCatchUpTimeout limits ctx to catchUpTimeout, or to a third of --timeout if that is shorter.
func (f *finder) withCatchUpTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(catchUpTimeout, f.timeout/3))
}

// currentImage returns metadata that is at least as new as the active controller's, or prints a warning.
func (f *finder) currentImage(ctx context.Context, c *client.Client, controllers []string) (*fsm.Image, error) {
	return f.readImage(ctx, c, controllers, func(target int64) (*fsm.Image, error) { return followUntil(ctx, c, target) })
}

// currentPublicImage is like currentImage, but returns [fsm.Image.Public]. That needs only Describe on the cluster.
func (f *finder) currentPublicImage(ctx context.Context, c *client.Client, controllers []string) (*fsm.Image, error) {
	return f.readImage(ctx, c, controllers, func(target int64) (*fsm.Image, error) {
		if active := c.ActiveController(); active != "" {
			if img, err := readPublic(ctx, c, active, target); img != nil || client.IsDenial(err) {
				return img, err
			}
		}
		for {
			if known := inspectQuorum(ctx, c, controllers, f.timeout/5).reference(); known != nil {
				return readPublic(ctx, c, known.Address, target)
			}
			if !awaitNextPoll(ctx) {
				return nil, ctx.Err()
			}
		}
	})
}

// readPublic returns the public metadata of one node. An older node has only the complete metadata, for super users;
// target is then passed to followUntil.
func readPublic(ctx context.Context, c *client.Client, address string, target int64) (*fsm.Image, error) {
	img, err := c.PublicImage(ctx, address, nil)
	if errors.Is(err, client.ErrOlderNode) {
		return followUntil(ctx, c, target)
	}
	return img, err
}

// readImage calls read with the active controller's next metadata offset, or with -1 if there is no such controller.
func (f *finder) readImage(ctx context.Context, c *client.Client, controllers []string, read func(target int64) (*fsm.Image, error)) (*fsm.Image, error) {
	statusCtx, cancel := f.withCatchUpTimeout(ctx)
	defer cancel()
	target := int64(-1) // without a controller, accept what the source has
	status, unknown := c.ActiveStatus(statusCtx)
	if unknown == nil {
		target = status.GetNextMetadataOffset()
	}
	if client.IsDenial(unknown) {
		return nil, quorumError("read the metadata", unknown)
	}
	img, err := read(target)
	switch {
	case client.IsDenial(err):
		return nil, quorumError("read the metadata", err)
	case img == nil && unknown != nil:
		return nil, quorumError("read the metadata", unknown)
	case img == nil:
		return nil, exit.Failed("check the nodes with `skiff quorum status`", "cannot read the metadata from the quorum at %s: %v", strings.Join(controllers, ", "), err)
	case unknown != nil:
		fmt.Fprintf(f.stderr, "warning: no controller is active; the metadata (offset %d) may be stale\n", img.AppliedOffset())
	case img.NextOffset() < target:
		fmt.Fprintf(f.stderr, "warning: showing the metadata at offset %d; the active controller is at offset %d\n", img.AppliedOffset(), target-1)
	}
	return img, nil
}

// followUntil reads the metadata stream until the image's next offset reaches target. If target is -1, it reads until
// it has caught up with the source. The stream starts with a snapshot, which may be slightly old.
func followUntil(ctx context.Context, c *client.Client, target int64) (*fsm.Image, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var img *fsm.Image
	enough := func(target int64) {
		if img != nil && target >= 0 && img.NextOffset() >= target {
			cancel()
		}
	}
	err := c.Follow(ctx, client.FollowConfig{
		Name: "skiff", StopOnDenial: true,
		Position: func() (fsm.LineageID, int64) {
			img = nil // a new stream starts with a new snapshot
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

// foldEntry applies a committed entry to the image.
func foldEntry(img *fsm.Image, e *controllerv1.EntryApplied) (*fsm.Image, error) {
	if img == nil {
		return nil, errors.New("received an entry before the snapshot")
	}
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return img, err
	}
	r := fsm.Follow(img, fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
	switch {
	case r.Mismatch != nil:
		return img, fmt.Errorf("the entry at metadata offset %d is out of sequence: %w", e.GetFirstMetadataOffset(), r.Mismatch)
	case r.Err != nil:
		return img, fmt.Errorf("cannot apply the entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), r.Err)
	}
	return r.Image, nil
}

// metadataOffsets shows how far the controller and the brokers have applied the metadata.
type metadataOffsets struct {
	next    int64           // next metadata offset of the active controller
	brokers map[int32]int64 // next metadata offset of each broker, from its last heartbeat
}

// fetchOffsets queries the quorum. If c is nil, it sends DescribeQuorum to a broker instead.
func (f *finder) fetchOffsets(ctx context.Context, c *client.Client, cl *kgo.Client) (metadataOffsets, error) {
	s := metadataOffsets{brokers: make(map[int32]int64)}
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
		return s, errors.New("the DescribeQuorum response has no metadata partition")
	}
	p := resp.Topics[0].Partitions[0]
	for _, o := range p.Observers {
		s.brokers[o.ReplicaID] = o.LogEndOffset
	}
	s.next = p.HighWatermark
	return s, kerr.ErrorForCode(p.ErrorCode)
}

// kafkaReads calls do after the brokers have caught up with the active controller. It warns if they have not.
func (f *finder) kafkaReads(cmd *cobra.Command, do func(context.Context, *kadm.Client) error) error {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	return f.withKafkaClient(ctx, func(cl *kgo.Client) error {
		behind := f.awaitBrokers(ctx, cl)
		err := do(ctx, f.admin(cl))
		if err == nil && behind != nil {
			fmt.Fprintln(f.stderr, "warning: the result may be stale:", behind)
		}
		return err
	})
}

// awaitBrokers waits until all live brokers have reached the active controller's current metadata offset.
func (f *finder) awaitBrokers(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := f.withCatchUpTimeout(ctx)
	defer cancel()
	c, _, err := f.quorum(ctx)
	if err == nil {
		defer c.Close()
	}
	target := int64(-1)
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		now, err := f.fetchOffsets(ctx, c, cl)
		if errors.Is(err, kerr.ClusterAuthorizationFailed) || client.IsDenial(err) {
			return nil // a user without Describe on the cluster reads like any Kafka client
		}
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

// image returns the cluster's current metadata, or its metadata at the time of --as-of.
func (f *finder) image(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	return f.imageIn(ctx)
}

func (f *finder) imageIn(ctx context.Context) (*fsm.Image, error) {
	if f.asOf != "" {
		return f.imageAsOf(ctx, f.asOf)
	}
	c, controllers, err := f.quorum(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return f.currentImage(ctx, c, controllers)
}

// publicImage is like image, for commands that show no credentials, tokens or quotas.
func (f *finder) publicImage(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	return f.publicImageIn(ctx)
}

func (f *finder) publicImageIn(ctx context.Context) (*fsm.Image, error) {
	if f.asOf != "" {
		return f.readAsOf(ctx, f.asOf, publicAsOf)
	}
	c, controllers, err := f.quorum(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return f.currentPublicImage(ctx, c, controllers)
}
