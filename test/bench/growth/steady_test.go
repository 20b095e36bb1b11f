package growth

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/test/bench/measure"
)

const (
	// settle is the time in which the cluster finishes the work of the previous step, such as the first checkpoint.
	settle = 6 * time.Second
	// newTopics is how many topics measureNewTopics creates.
	newTopics = 60
	// requestsPerSecond go to latencyPartitions partitions, each with its own connection.
	requestsPerSecond = 500
	latencyPartitions = 6
)

// measureIdle records the mean of the brokers, and the largest quorum node.
func (c *cluster) measureIdle() {
	nodes := c.Nodes()
	var processes []measure.Process
	for _, n := range nodes {
		processes = append(processes, measure.Process{Name: n.Name, PID: n.PID})
	}
	figures, err := measure.Idle(c.t.Context(), processes, min(settle, *span), *span)
	c.check(err)
	var cpu, resident, files, quorumCPU, quorumResident float64
	for i, f := range figures {
		if nodes[i].Role == localcluster.Quorum {
			quorumCPU, quorumResident = max(quorumCPU, f.CorePercent), max(quorumResident, float64(f.ResidentBytes))
			continue
		}
		open, err := openFiles(f.Process.PID)
		c.check(err)
		cpu, resident, files = cpu+f.CorePercent, resident+float64(f.ResidentBytes), files+float64(open)
	}
	c.record(idleCPU, cpu/replicas)
	c.record(idleMemory, resident/replicas/1e6)
	c.record(idleFiles, float64(int(files/replicas)))
	c.record(quorumIdleCPU, quorumCPU)
	c.record(quorumMemory, quorumResident/1e6)
}

// measureNewTopics creates topics of one partition, and writes a record to each. The CPU time includes that record,
// because the followers have done their part only when it is acknowledged.
func (c *cluster) measureNewTopics() {
	p := c.newProducer(c.brokers)
	defer p.close()
	var created, written measure.Runs
	before := c.cpu()
	for i := range newTopics {
		name, began := fmt.Sprintf("new-%d", i), time.Now()
		c.check(c.create(1, name))
		created = append(created, time.Since(began))
		c.check(p.produce(partitionsOf(name, 1), smallBatch))
		written = append(written, time.Since(began))
	}
	c.record(topicCPU, milliseconds(c.cpu()-before)/newTopics)
	c.record(topicTime, milliseconds(created.Median()))
	c.record(topicWritten, milliseconds(written.Median()))
	c.record(topicWrittenMax, milliseconds(slices.Max(written)))
}

func (c *cluster) measureLatency() {
	c.check(c.create(latencyPartitions, "latency"))
	var running sync.WaitGroup
	runs, errs := make([]measure.Runs, latencyPartitions), make([]error, latencyPartitions)
	const gap = time.Second / requestsPerSecond
	start := time.Now().Add(time.Second)
	for i, to := range partitionsOf("latency", latencyPartitions) {
		p := c.newProducer(c.brokers)
		defer p.close()
		c.check(p.produce([]partition{to}, smallBatch)) // finds the leader
		running.Go(func() { runs[i], errs[i] = p.paced(to, start.Add(time.Duration(i)*gap), latencyPartitions*gap) })
	}
	running.Wait()
	c.check(errors.Join(errs...))
	all := slices.Concat(runs...)
	slices.Sort(all)
	c.record(produceP50, milliseconds(all.Median()))
	c.record(produceP99, milliseconds(all[len(all)*99/100]))
	c.record(produceMax, milliseconds(slices.Max(all)))
}

// measurePeaks records the most memory that a node has had in any of the earlier measurements.
func (c *cluster) measurePeaks() {
	c.notePeaks()
	c.record(peakMemory, float64(c.peaks[localcluster.Broker])/1e6)
	c.record(quorumPeakMemory, float64(c.peaks[localcluster.Quorum])/1e6)
}

// notePeaks updates c.peaks. Call it before a node stops.
func (c *cluster) notePeaks() {
	for _, n := range c.Nodes() {
		kiB, err := procNumber(n.PID, "status", "VmHWM:")
		c.check(err)
		c.peaks[n.Role] = max(c.peaks[n.Role], kiB<<10)
	}
}

// paced sends a request every gap. A request that must wait for the previous one counts from the time when it was due,
// so a pause of the broker counts for every request that it delays.
func (p *producer) paced(to partition, start time.Time, gap time.Duration) (runs measure.Runs, err error) {
	for due := start; due.Sub(start) < *span && err == nil; due = due.Add(gap) {
		began := due
		if wait := time.Until(due); wait > 0 && sleep.For(p.ctx, wait) {
			began = time.Now()
		}
		err = p.produce([]partition{to}, smallBatch)
		runs = append(runs, time.Since(began))
	}
	return runs, err
}
