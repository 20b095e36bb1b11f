package moves

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
)

// observer follows the metadata like a broker. This is cheaper than running the tool for each poll.
type observer struct {
	image atomic.Pointer[fsm.Image]

	// mu guards images, which has every image so far.
	mu     sync.Mutex
	images []*fsm.Image
}

// observe follows the quorum until the test is over.
func observe(t *testing.T, controllers []string) *observer {
	t.Helper()
	c, err := client.New(client.Config{Controllers: controllers})
	if err != nil {
		t.Fatal(err)
	}
	o := &observer{}
	ctx, cancel := context.WithCancel(context.Background())
	followed := make(chan error, 1)
	go func() {
		followed <- c.Follow(ctx, client.FollowConfig{Name: "movetest", Position: o.position, Snapshot: o.replace, Entry: o.fold})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-followed; err != nil && ctx.Err() == nil {
			t.Errorf("follow the quorum: %v", err)
		}
		c.Close()
	})
	o.await(t, "the quorum returns its metadata", func(*fsm.Image) error { return nil })
	return o
}

func (o *observer) position() (fsm.LineageID, int64) {
	img := o.image.Load()
	if img == nil {
		return fsm.LineageID{}, 0
	}
	return img.Lineage().ID, img.NextOffset()
}

func (o *observer) replace(img *fsm.Image) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.images = append(o.images, img)
	o.image.Store(img)
	return nil
}

// forget drops the moves so far.
func (o *observer) forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.images = o.images[len(o.images)-1:]
}

// moves returns every change of a partition's replicas so far.
func (o *observer) moves() []Move {
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []Move
	for i := 1; i < len(o.images); i++ {
		all = append(all, Between(o.images[i-1], o.images[i])...)
	}
	return all
}

func (o *observer) fold(e *controllerv1.EntryApplied) error {
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return err
	}
	r := fsm.Follow(o.image.Load(),
		fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
	if r.Mismatch != nil {
		return r.Mismatch
	}
	if r.Err != nil {
		return r.Err
	}
	return o.replace(r.Image)
}

// await waits until the image passes the check.
func (o *observer) await(t *testing.T, what string, check func(*fsm.Image) error) {
	t.Helper()
	harness.Eventually(t, patience, what, func() error {
		img := o.image.Load()
		if img == nil {
			return fmt.Errorf("no metadata yet")
		}
		return check(img)
	})
}

// partitionsOf are the partitions of a topic.
func partitionsOf(img *fsm.Image, topic string) ([]fsm.Partition, error) {
	found, ok := img.TopicByName(topic)
	if !ok {
		return nil, fmt.Errorf("there is no topic %s", topic)
	}
	partitions := make([]fsm.Partition, 0, found.NumPartitions())
	for _, p := range found.Partitions() {
		partitions = append(partitions, p)
	}
	return partitions, nil
}

// fullISRs returns an error unless each partition has a leader, a full ISR and no reassignment.
func fullISRs(img *fsm.Image, topic string) error {
	partitions, err := partitionsOf(img, topic)
	if err != nil {
		return err
	}
	for i, p := range partitions {
		if p.Leader == fsm.NoLeader || len(p.ISR) != len(p.Replicas) || len(p.Adding)+len(p.Removing) > 0 {
			return fmt.Errorf("%s is %v", nameOf(topic, i), p)
		}
	}
	return nil
}

// leadersOf counts the leaders of a topic's partitions by broker and by rack.
func leadersOf(img *fsm.Image, topic string) (byBroker, byRack map[string]int, err error) {
	byBroker, byRack = map[string]int{}, map[string]int{}
	rack := map[int32]string{}
	for b := range img.Brokers() {
		byBroker[fmt.Sprint(b.ID)], byRack[b.Rack], rack[b.ID] = 0, 0, b.Rack
	}
	partitions, err := partitionsOf(img, topic)
	for _, p := range partitions {
		if p.Leader != fsm.NoLeader {
			byBroker[fmt.Sprint(p.Leader)]++
			byRack[rack[p.Leader]]++
		}
	}
	return byBroker, byRack, err
}

// sameSet reports whether two lists of replicas have the same members.
func sameSet(a, b []int32) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}
