package balancing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/planner"
)

func directoryOf(id int32) []byte { return fsm.UUID{0xd1, byte(id), 1}.Bytes() }

func (c *cluster) isUp(id int32) bool {
	b, ok := c.img.Broker(id)
	return ok && b.Active() && b.Epoch == c.nodes[id].epoch && !c.now.Before(c.nodes[id].downUntil)
}

func (c *cluster) tickBrokers() {
	for id := range int32(len(c.nodes)) {
		if !c.now.Before(c.nodes[id].downUntil) {
			c.heartbeat(id)
		}
	}
	c.replicate()
	if c.now.Sub(c.lastChange) < time.Minute || c.now.Unix()%20 == 0 { // an idle cluster reports rarely, to save time
		c.reportUsage()
	}
	for id, b := range c.brokers {
		if _, registered := c.img.Broker(int32(id)); b.removed && registered && !c.img.Removing(int32(id)) {
			c.remove(int32(id))
		}
	}
}

// heartbeat registers a broker if necessary, and keeps its session alive.
func (c *cluster) heartbeat(id int32) {
	n := &c.nodes[id]
	if n.epoch == 0 {
		req := &controllerv1.RegisterRequest{
			ClusterId: c.img.ClusterID(), BrokerId: id,
			IncarnationId:       fsm.UUID{0xe1, byte(id), byte(n.previousEpoch >> 8), byte(n.previousEpoch)}.Bytes(),
			PreviousBrokerEpoch: cmp.Or(n.previousEpoch, -1), Directories: [][]byte{directoryOf(id)}, Features: features(),
			Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: fmt.Sprint("b", id), Port: 9092}},
		}
		if rack := c.brokers[id].rack; rack != "" {
			req.Rack = &rack
		}
		reply, err := ask(c, controller.RegisterBroker, req)
		if err != nil {
			return
		}
		n.epoch = reply.GetBrokerEpoch()
	}
	c.step(active.Contacts{
		Contacts: []active.Contact{{BrokerID: id, BrokerEpoch: n.epoch, MetadataOffset: c.img.AppliedOffset(), At: c.now}},
	})
	if b, ok := c.img.Broker(id); ok && b.Fenced {
		_, _ = ask(c, controller.Heartbeat,
			&controllerv1.SessionRequest{BrokerId: id, BrokerEpoch: n.epoch, MetadataOffset: c.img.AppliedOffset()})
	}
}

// replicate copies bytes to the adding replicas, and lets leaders add complete replicas to their ISRs.
func (c *cluster) replicate() {
	spent, copied := make([]int64, len(c.nodes)), map[planner.ReplicaID]int64{}
	var requests []*controllerv1.AlterPartitionsRequest
	c.eachPartition(func(id fsm.PartitionID, t int, p fsm.Partition) {
		isr, size := p.ISR, c.topics[t][id.Partition].size
		for _, b := range p.Replicas {
			key, adding := planner.ReplicaID{Partition: id, Broker: b}, slices.Contains(p.Adding, b)
			if adding {
				copied[key] = c.copied[key]
			}
			if slices.Contains(p.ISR, b) || p.Leader == fsm.NoLeader || !c.isUp(b) || !c.isUp(p.Leader) {
				continue
			}
			if adding {
				n := min(size-copied[key], c.rate-spent[b])
				copied[key], spent[b] = copied[key]+n, spent[b]+n
			}
			if (!adding || copied[key] == size) && len(isr) == len(p.ISR) {
				isr = append(slices.Clone(isr), b)
			}
		}
		if len(isr) > len(p.ISR) {
			item := &controllerv1.AlterPartition{
				TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
			}
			for _, b := range isr {
				item.NewIsr = append(item.NewIsr, &controllerv1.ISRMember{BrokerId: b, BrokerEpoch: c.nodes[b].epoch})
			}
			i := slices.IndexFunc(requests, func(r *controllerv1.AlterPartitionsRequest) bool { return r.GetBrokerId() == p.Leader })
			if i < 0 {
				i, requests = len(requests), append(requests,
					&controllerv1.AlterPartitionsRequest{BrokerId: p.Leader, BrokerEpoch: c.nodes[p.Leader].epoch})
			}
			requests[i].Partitions = append(requests[i].Partitions, item)
		}
	})
	c.copied = copied
	for _, req := range requests {
		_, _ = ask(c, controller.AlterPartitions, req)
	}
}

// reportUsage sends complete reports. Each size is off by up to 1 %, as with producers and retention.
func (c *cluster) reportUsage() {
	for b := range int32(len(c.nodes)) {
		if !c.isUp(b) {
			continue
		}
		dir := &controllerv1.DirectoryUsage{
			Directory: directoryOf(b), CapacityBytes: c.brokers[b].capacity, FreeBytes: c.brokers[b].capacity,
		}
		req := &controllerv1.ReportUsageRequest{
			BrokerId: b, BrokerEpoch: c.nodes[b].epoch, Sequence: c.now.Unix(),
			Replace: true, Directories: []*controllerv1.DirectoryUsage{dir},
		}
		for t, id := range c.ids {
			usage := &controllerv1.TopicUsage{TopicId: id.Bytes()}
			for i, p := range c.holders[t] {
				if !slices.Contains(p, b) {
					continue
				}
				size, adding := c.copied[planner.ReplicaID{Partition: fsm.PartitionID{Topic: id, Partition: int32(i)}, Broker: b}]
				if !adding && !slices.Contains(c.adding[t][i], b) {
					size = c.topics[t][i].size
				}
				size -= c.dice.Int64N(size/100 + 1)
				dir.FreeBytes -= size
				usage.PartitionIds, usage.SizeBytes = append(usage.PartitionIds, int32(i)), append(usage.SizeBytes, size)
			}
			req.Topics = append(req.Topics, usage)
		}
		c.checkRoom(b, dir.GetFreeBytes())
		_, _ = ask(c, controller.ReportUsage, req)
	}
}

// remove asks to remove a broker, as `skiff broker remove` does. If the cluster needs its rack, the broker stays.
func (c *cluster) remove(id int32) {
	input, err := ask(c, controller.PrepareBalance, []int32{id})
	if err != nil {
		return
	}
	plan, err := input.Plan()
	if c.failIf(err) {
		return
	}
	_, err = ask(c, plan.RemoveBrokers, &controllerv1.RemoveBrokersRequest{BrokerIds: []int32{id}})
	if err != nil && strings.Contains(err.Error(), "loses its replica in rack") {
		c.brokers[id].removed = false
	}
}
