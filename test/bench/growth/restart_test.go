package growth

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

const (
	// samplesMax limits the partitions that show the end of a failover.
	samplesMax = 10
	// largePartitions is the size of the topic that is created during a failover.
	largePartitions = 9000
	// bulkBefore and bulkAfter are the bytes that measureCrash writes before and after the recovery points.
	bulkBefore, bulkAfter = 128 << 20, 32 << 20
)

// victim is the name of the broker that the measurements stop.
func (c *cluster) victim() string { return c.brokers[0].Name }

// ledByVictim returns a sample of the victim's partitions, from topics of all ages.
func (c *cluster) ledByVictim() (sample []partition) {
	var names []string
	for some := range slices.Chunk(c.topics, (len(c.topics)+samplesMax-1)/samplesMax) {
		names = append(names, some[len(some)-1])
	}
	metadata, err := c.admin.Metadata(c.t.Context(), names...)
	c.check(errors.Join(err, metadata.Topics.Error()))
	for _, t := range metadata.Topics {
		for _, p := range slices.Backward(t.Partitions.Sorted()) {
			if slices.Index(p.Replicas, c.brokers[0].ID) == 0 { // the client may have cached an earlier leader
				sample = append(sample, partition{t.Topic, p.Partition})
				break
			}
		}
	}
	return sample
}

// failOver calls before, kills the victim, and returns the time until a sample of its partitions has acknowledged a
// record.
func (c *cluster) failOver(before func()) time.Duration {
	sample, p := c.ledByVictim(), c.newProducer(c.brokers[1:])
	defer p.close()
	before()
	began := c.signal(c.victim(), syscall.SIGKILL)
	c.check(p.produce(sample, smallBatch))
	return time.Since(began)
}

// revive starts the victim, and waits until it leads again.
func (c *cluster) revive() (took time.Duration, read int64) {
	c.awaitExit(c.victim())
	c.awaitFenced()
	took, read = c.start(c.victim())
	c.restoreLeaders()
	return took, read
}

// awaitFenced waits until the other brokers lead all partitions, so that a start does not include the failover.
func (c *cluster) awaitFenced() {
	harness.Eventually(c.t, patience, "the other brokers lead all partitions", func() error {
		a, errA := c.Status(c.brokers[1].Name)
		b, errB := c.Status(c.brokers[2].Name)
		if err := errors.Join(errA, errB); err != nil || a.Led+b.Led == a.Partitions {
			return err
		}
		return fmt.Errorf("they lead %d of %d", a.Led+b.Led, a.Partitions)
	})
}

// measureFailover also measures the worst start: no log has been flushed, so each needs recovery. The bytes that it
// reads include the metadata and the small files.
func (c *cluster) measureFailover() {
	c.record(failover, c.failOver(func() {}).Seconds())
	took, read := c.revive()
	c.record(dirtyStart, took.Seconds())
	if c.filled > 0 {
		c.record(dirtyWritten, float64(c.filled)/1e6)
		c.record(dirtyRead, float64(read)/1e6)
	}
}

func (c *cluster) measureRestart() {
	began := c.signal(c.victim(), syscall.SIGTERM)
	c.awaitExit(c.victim())
	c.record(cleanStop, time.Since(began).Seconds())
	took, read := c.revive()
	c.record(cleanStart, took.Seconds())
	c.record(cleanRead, float64(read)/1e6)
}

// measureCrash moves the recovery points to the ends of the logs with a clean restart, and then writes more. What that
// restart reads is not due to the crash: the metadata and the small files.
func (c *cluster) measureCrash() {
	const partitions = 4
	c.check(c.create(partitions, "bulk"))
	write := func(bytes int) (written int) {
		p, batch := c.newProducer(c.brokers), mustBatch(256, 1000, nil)
		defer p.close()
		for ; written < bytes; written += partitions * len(batch) {
			c.check(p.produce(partitionsOf("bulk", partitions), batch))
		}
		return written
	}
	write(bulkBefore)
	c.signal(c.victim(), syscall.SIGTERM)
	_, smallFiles := c.revive()
	written := write(bulkAfter)
	c.signal(c.victim(), syscall.SIGKILL)
	took, read := c.revive()
	c.record(crashStart, took.Seconds())
	c.record(crashWritten, float64(written)/1e6)
	c.record(crashRead, float64(read-smallFiles)/1e6)
}

// measureBusyFailover kills the victim as soon as the controller has committed a large topic.
func (c *cluster) measureBusyFailover() {
	controller, created := c.ActiveController(), make(chan error, 1)
	offset := func() int64 {
		s, err := c.Status(controller)
		c.check(err)
		return s.MetadataOffset
	}
	c.record(busyFailover, c.failOver(func() {
		before := offset()
		go func() { created <- c.create(largePartitions, "large") }()
		harness.Eventually(c.t, patience, "the large topic is committed", func() error {
			if offset() < before+largePartitions {
				return errors.New("the controller lacks it")
			}
			return nil
		})
	}).Seconds())
	if err := <-created; err != nil {
		c.t.Logf("the request for the large topic may have gone to the killed broker: %v", err)
	}
	c.revive()
	c.record(laterFailover, c.failOver(func() {}).Seconds())
}
