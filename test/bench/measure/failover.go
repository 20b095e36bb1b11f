package measure

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// attemptTimeout limits one CreateTopics request, which may be stuck on a dead or paused controller. The retry uses a
// new topic name.
const attemptTimeout = time.Second

// Failover signals the active controller, and measures the time until the next CreateTopics is committed. Afterwards it
// restarts or resumes the node. Like a real client, its client is connected to the old controller when the signal is
// sent.
func (c *Cluster) Failover(ctx context.Context, s syscall.Signal) (time.Duration, error) {
	nodes, err := c.nodes(ctx, localcluster.Quorum)
	if err != nil {
		return 0, err
	}
	controllers := make([]string, len(nodes))
	for i, n := range nodes {
		controllers[i] = n.Addresses[0]
	}
	controller, err := client.New(client.Config{Controllers: controllers})
	if err != nil {
		return 0, err
	}
	defer controller.Close()
	if _, err := createOne(ctx, controller); err != nil {
		return 0, fmt.Errorf("before the failover: %w", err)
	}
	active, err := c.active(ctx)
	if err != nil {
		return 0, err
	}
	sent, err := c.signal(ctx, active, s)
	if err != nil {
		return 0, err
	}
	committed, err := createOne(ctx, controller)
	return committed.Sub(sent), errors.Join(err, c.revive(ctx, active, s))
}

// createOne retries until a topic is created, deletes the topic, and returns the time of the commit.
func createOne(ctx context.Context, controller *client.Client) (time.Time, error) {
	var committed time.Time
	var name string
	err := retry(ctx, func() error {
		id := make([]byte, 16)
		_, _ = rand.Read(id) // never fails
		name = "bench-" + hex.EncodeToString(id)
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		response, err := controller.CreateTopics(attempt, &controllerv1.CreateTopicsRequest{
			Context: &controllerv1.RequestContext{RequestId: id},
			Topics:  []*controllerv1.CreatableTopic{{Name: name, NumPartitions: 1, ReplicationFactor: 1}},
		})
		committed = time.Now()
		if err != nil {
			return err
		}
		if refusal := response.Topics[0].Error; refusal != nil {
			return errors.New(refusal.Message)
		}
		return nil
	})
	if err != nil {
		return committed, err
	}
	return committed, deleteOne(ctx, controller, name)
}

func deleteOne(ctx context.Context, controller *client.Client, name string) error {
	return retry(ctx, func() error {
		response, err := controller.DeleteTopics(ctx,
			&controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: name}}})
		if err != nil {
			return err
		}
		refusal := response.Topics[0].Error
		if refusal != nil && refusal.Code != controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION {
			return errors.New(refusal.Message)
		}
		return nil
	})
}
