package inspect

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// The states of a Broker.
const (
	BrokerActive       = "active"
	BrokerFenced       = "fenced"
	BrokerShuttingDown = "shutting down"
)

// Broker is the summary of a registered broker. The pointers are nil if the value is unknown.
type Broker struct {
	ID        int32    `json:"id"`
	State     string   `json:"state"`
	Epoch     *int64   `json:"broker_epoch"`
	Listeners []string `json:"listeners"`
	Rack      string   `json:"rack"`
	Replicas  int      `json:"replicas"`
	Led       int      `json:"led"`
	OutOfISR  int      `json:"out_of_isr"`
	// Hold is the restriction set by an operator: "drained", "fenced" or empty.
	Hold string `json:"hold"`
	// Directories are the ids of the online log directories. Cordoned is the subset that gets no new replicas.
	Directories []string `json:"directories"`
	Cordoned    []string `json:"cordoned_directories"`
	// SizeBytes is the size of all its replicas.
	SizeBytes *int64 `json:"size_bytes"`
	// Disks describes the log directories of a running broker, also those that have failed.
	Disks []Disk `json:"disks"`
	// Connections counts the open connections of clients and of other brokers.
	Connections *int32 `json:"connections"`
}

// BrokerDetails is a broker with its replicas.
type BrokerDetails struct {
	Broker
	Incarnation string          `json:"incarnation_id"`
	Features    []BrokerFeature `json:"features"`
	// Partitions is sorted by topic and partition.
	Partitions []BrokerReplica `json:"partitions"`
}

// BrokerFeature is the range of levels that a broker supports of a feature.
type BrokerFeature struct {
	Name string `json:"name"`
	Min  int32  `json:"min"`
	Max  int32  `json:"max"`
}

// BrokerReplica is a replica on a broker.
type BrokerReplica struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	Leader      int32  `json:"leader"`
	LeaderEpoch int32  `json:"leader_epoch"`
	InISR       bool   `json:"in_isr"`
	// Directory is the id of the replica's log directory, or empty if unknown. Offline is set if it has failed.
	Directory string `json:"directory"`
	Offline   bool   `json:"offline"`
	// Path and SizeBytes come from the broker itself.
	Path      string `json:"path"`
	SizeBytes *int64 `json:"size_bytes"`
}

// RegistrationOf returns what the metadata has about a broker, except OutOfISR and Partitions. Its cost is constant.
func RegistrationOf(img *fsm.Image, b *fsm.Broker) BrokerDetails {
	d := BrokerDetails{Incarnation: b.IncarnationID.String(), Partitions: []BrokerReplica{}, Broker: Broker{
		ID: b.ID, State: BrokerActive, Epoch: new(b.Epoch), Rack: b.Rack,
		Replicas: img.NumReplicasOf(b.ID), Led: img.NumLedBy(b.ID),
		Directories: directoryNames(b.Directories), Cordoned: directoryNames(b.CordonedDirectories),
	}}
	if b.Fenced {
		d.State = BrokerFenced
	} else if b.InControlledShutdown {
		d.State = BrokerShuttingDown
	}
	if b.Drained() {
		d.Hold = "drained"
	} else if b.HeldFenced() {
		d.Hold = "fenced"
	}
	for _, l := range b.Listeners {
		d.Listeners = append(d.Listeners, l.Name+"://"+l.Address())
	}
	for _, f := range b.Features {
		d.Features = append(d.Features, BrokerFeature{Name: f.Name, Min: f.Min, Max: f.Max})
	}
	return d
}

// BrokerOf returns all that the metadata has about a broker.
func BrokerOf(img *fsm.Image, b *fsm.Broker) BrokerDetails {
	d, names := RegistrationOf(img, b), map[fsm.UUID]string{fsm.UnassignedDirectory: ""}
	d.Partitions = slices.Grow(d.Partitions, img.NumReplicasOf(b.ID))
	for id := range img.PartitionsOf(b.ID) {
		p, _ := img.Partition(id)
		topic, ok := img.Topic(id.Topic)
		if !ok {
			continue
		}
		r := BrokerReplica{
			Topic: topic.Name(), Partition: id.Partition, Leader: p.Leader,
			LeaderEpoch: p.LeaderEpoch, InISR: slices.Contains(p.ISR, b.ID),
			Offline: !b.Online(p.DirectoryOf(b.ID)),
		}
		directory := p.DirectoryOf(b.ID)
		if directory == fsm.UnassignedDirectory {
			directory = b.OnlyDirectory()
		}
		if r.Directory, ok = names[directory]; !ok {
			r.Directory = directory.String()
			names[directory] = r.Directory
		}
		d.add(r)
	}
	slices.SortFunc(d.Partitions, compareReplicas)
	return d
}

func (r BrokerReplica) id() PartitionID { return PartitionID{r.Topic, r.Partition} }

func compareReplicas(a, b BrokerReplica) int { return comparePartitionIDs(a.id(), b.id()) }

func (d *BrokerDetails) add(r BrokerReplica) {
	if d.Partitions = append(d.Partitions, r); !r.InISR {
		d.OutOfISR++
	}
}

func directoryNames(list []fsm.UUID) []string {
	names := make([]string, len(list))
	for i, d := range list {
		names[i] = d.String()
	}
	return names
}

// Brokers lists the registered brokers at a moment; see [Cluster.ImageAt]. For the present it adds sizes and disks.
func (c *Cluster) Brokers(ctx context.Context, moment string) (Result[[]Broker], error) {
	details, err := c.brokers(ctx, moment, func(int32) bool { return true })
	r := Result[[]Broker]{[]Broker{}, details.Warnings}
	for _, d := range details.Value {
		r.Value = append(r.Value, d.Broker)
	}
	return r, err
}

// DescribeBroker is like Brokers for one broker.
func (c *Cluster) DescribeBroker(ctx context.Context, moment string, id int32) (r Result[BrokerDetails], _ error) {
	details, err := c.brokers(ctx, moment, func(other int32) bool { return other == id })
	if r.Warnings = details.Warnings; err != nil {
		return r, err
	}
	if len(details.Value) == 0 {
		return r, exit.Failed("skiff broker list", "no broker %d is registered", id)
	}
	r.Value = details.Value[0]
	return r, nil
}

// brokers prefers the quorum, because it has the whole registration, and works while all brokers are down.
func (c *Cluster) brokers(ctx context.Context, moment string, wanted func(int32) bool) (r Result[[]BrokerDetails], err error) {
	if len(c.cfg.Controllers) == 0 && moment == "" {
		r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
			return admin.ReadCurrent(ctx, func() (err error) {
				r.Value, err = admin.brokers(ctx, wanted)
				return err
			})
		})
		return r, err
	}
	img, err := c.ImageAt(ctx, moment)
	if r.Warnings = img.Warnings; err != nil {
		return r, err
	}
	for b := range img.Value.Brokers() {
		if wanted(b.ID) {
			r.Value = append(r.Value, BrokerOf(img.Value, b))
		}
	}
	if moment == "" {
		r.Warnings = append(r.Warnings, c.MeasureBrokers(ctx, img.Value, r.Value)...)
	}
	return r, nil
}

// brokers describes the brokers with Kafka's requests alone. Only the disks need a right on the cluster.
func (a *Admin) brokers(ctx context.Context, wanted func(int32) bool) (list []BrokerDetails, _ error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	topics, err := a.topics(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range resp.Brokers {
		if wanted(b.NodeID) {
			list = append(list, brokerAsServed(b, topics))
		}
	}
	slices.SortFunc(list, func(a, b BrokerDetails) int { return cmp.Compare(a.ID, b.ID) })
	a.Warnings = append(a.Warnings, "the counts cover the topics that you may describe; pass --controllers to see all of them, and whether a broker is drained")
	a.addDisks(ctx, list)
	return list, nil
}

func brokerAsServed(b kmsg.DescribeClusterResponseBroker, topics []Topic) BrokerDetails {
	d := BrokerDetails{Partitions: []BrokerReplica{}, Broker: Broker{
		ID: b.NodeID, State: BrokerActive, Listeners: []string{net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))},
	}}
	if b.IsFenced {
		d.State = BrokerFenced
	}
	if b.Rack != nil {
		d.Rack = *b.Rack
	}
	for id, p := range partitionsOf(topics) {
		if p.Leader == d.ID {
			d.Led++
		}
		if slices.Contains(p.Replicas, d.ID) {
			d.Replicas++
			d.add(BrokerReplica{
				Topic: id.Topic, Partition: id.Partition, Leader: p.Leader,
				LeaderEpoch: p.LeaderEpoch, InISR: slices.Contains(p.ISR, d.ID),
				Offline: !b.IsFenced && slices.Contains(p.Offline, d.ID),
			})
		}
	}
	return d
}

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
	history, err := c.Events(ctx,
		UpTo(img, &quorumv1.HistoryRequest{BrokerIds: ids, Registrations: true, Newest: fencingEvents}))
	return history.List, err
}
