package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Metadata, key 3, versions 0 to 13: returns brokers, topics and partition leaders from this broker's image.
//
// The response lists the unfenced brokers that advertise the request's listener. A replica counts as offline if its
// broker is not listed or its log directory has failed. A partition whose leader is not listed gets
// LEADER_NOT_AVAILABLE, or from version 6 LISTENER_NOT_FOUND if the leader is registered. For the controller id, see
// adminBroker.
//
// An isolated leader does not name itself, and a broker that is cut off omits itself from the brokers.
//
// An unknown topic is created if both the broker and the request allow it; before version 4 the request always does.
// The response waits briefly for the result, and reports LEADER_NOT_AVAILABLE if the creation is still running. Kafka
// returns UNKNOWN_TOPIC_OR_PARTITION here, which kafkajs does not retry.
//
// Responses have topic ids from version 10, and requests may use them from version 12 (KIP-516). Skiff never sends the
// REBOOTSTRAP_REQUIRED error of version 13 (KIP-1102).
var metadataAPI = api{
	key:        3,
	advertised: versions(0, 13),
	served:     versions(0, 13),
	guard:      guard{topics: authorizer.Describe, note: "auto-creation also needs Create"},
	handle:     handled((*Server).metadata),
}

func (s *Server) metadata(ctx context.Context, c *call, req *kmsg.MetadataRequest) (kmsg.Response, error) {
	if err := c.chargeItems(ctx, describedItems(s.config.Image(), c, req)); err != nil {
		return nil, err
	}
	resp, unknown := s.describeMetadata(c, req)
	if len(unknown) == 0 {
		return resp, nil
	}
	if started := s.autoCreate.start(unknown, c); len(started) > 0 {
		ctx, cancel := context.WithTimeout(ctx, metadataCreateWait)
		defer cancel()
		defer c.conn.usage.excludeWait(time.Now())
		s.autoCreate.await(ctx, started[0].GetName()) // one controller request creates them all
	}
	// Check for running creations before reading the image, or a topic created in between would appear in neither.
	creating := s.autoCreate.inFlight(unknown)
	resp, _ = s.describeMetadata(c, req)
	for i, t := range resp.Topics {
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code && creating[*t.Topic] {
			resp.Topics[i].ErrorCode = kerr.LeaderNotAvailable.Code
		}
	}
	return resp, nil
}

// describedItems returns at most how many topics and partitions the response has, beyond the topics that req lists. It
// leaves out hidden topics, so that the wait for memory does not reveal which of them exist.
func describedItems(img *fsm.Image, c *call, req *kmsg.MetadataRequest) int {
	if wantsAllTopics(req) {
		return img.NumTopics() + img.NumPartitions()
	}
	n := 0
	for _, asked := range req.Topics {
		t, ok := img.Topic(asked.TopicID)
		if !ok && asked.Topic != nil {
			t, ok = img.TopicByName(*asked.Topic)
		}
		if ok && c.rights.Visible(authorizer.Describe, authorizer.Topic(t.Name())) {
			n += int(t.NumPartitions())
		}
	}
	return min(n, img.NumPartitions())
}

// metadataCreateWait is how long a Metadata request waits for the topics that it creates. It is short because later
// requests on the connection wait too.
const metadataCreateWait = 250 * time.Millisecond

// describeMetadata builds the response from the current image.
// It also returns the unknown topics that could be created.
func (s *Server) describeMetadata(c *call, req *kmsg.MetadataRequest) (resp *kmsg.MetadataResponse, unknown []*controllerv1.CreatableTopic) {
	img := s.config.Image()
	resp = newResponse[*kmsg.MetadataResponse](req)
	resp.ClusterID = kmsg.StringPtr(img.ClusterID())
	resp.ControllerID = s.adminBroker(img, c.listener)
	resp.Brokers = metadataBrokers(img, c.listener)
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.clusterOperations()
	}
	d := topicDescriber{img: img, call: c, version: req.Version, operations: req.IncludeTopicAuthorizedOperations}
	d.defaults, d.mirrors = s.config.AutoCreated, wire.AsksForMirrors(req)
	d.autoCreate = s.config.AutoCreateTopics && (req.Version < 4 || req.AllowAutoTopicCreation)
	if wantsAllTopics(req) {
		resp.Topics = d.all()
	} else {
		resp.Topics, unknown = d.named(req.Topics)
	}
	if !d.leads && len(resp.Brokers) > 1 && s.config.Replicas.CutOff() {
		// Clients send their next Metadata request to a broker of this list.
		resp.Brokers = slices.DeleteFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == s.config.NodeID })
		resp.ControllerID = resp.Brokers[0].NodeID
	}
	return resp, unknown
}

// wantsAllTopics reports whether the request is for all topics: a null list, or an empty list in version 0.
func wantsAllTopics(req *kmsg.MetadataRequest) bool {
	if req.Version == 0 {
		return len(req.Topics) == 0
	}
	return req.Topics == nil
}

// metadataBrokers lists the unfenced brokers.
func metadataBrokers(img *fsm.Image, listener string) []kmsg.MetadataResponseBroker {
	brokers := []kmsg.MetadataResponseBroker{}
	for b, l := range offeredBrokers(img, listener) {
		m := kmsg.NewMetadataResponseBroker()
		m.NodeID, m.Host, m.Port, m.Rack = b.ID, l.Host, int32(l.Port), rackOf(b)
		brokers = append(brokers, m)
	}
	return brokers
}

// topicDescriber describes topics for one request.
type topicDescriber struct {
	img     *fsm.Image
	call    *call
	version int16
	// operations and mirrors are set if the client requested the authorized operations, or the topics' mirrors.
	operations, mirrors bool
	// autoCreate is set if both the broker and the request allow auto-creation.
	autoCreate bool
	defaults   TopicDefaults
	// leads is set once a partition has named this broker as its leader.
	leads bool
	// reachable caches the result of offeredBrokers, because it is needed for every replica.
	reachable map[int32]bool
}

func (d *topicDescriber) all() []kmsg.MetadataResponseTopic {
	topics := make([]kmsg.MetadataResponseTopic, 0, d.img.NumTopics())
	for t := range d.img.Topics() {
		if d.call.rights.Visible(authorizer.Describe, authorizer.Topic(t.Name())) {
			topics = append(topics, d.topic(t))
		}
	}
	return topics
}

// named describes each requested topic once. It also returns the unknown topics that could be created.
func (d *topicDescriber) named(asked []kmsg.MetadataRequestTopic) (topics []kmsg.MetadataResponseTopic, unknown []*controllerv1.CreatableTopic) {
	topics = []kmsg.MetadataResponseTopic{}
	type key struct {
		name string
		id   fsm.UUID
	}
	seen := make(map[key]bool, len(asked))
	for _, a := range asked {
		k := key{id: a.TopicID}
		if a.Topic != nil && k.id.IsZero() { // one id under many names would repeat its partitions
			k.name = *a.Topic
		}
		if seen[k] {
			continue
		}
		seen[k] = true
		if !k.id.IsZero() {
			topics = append(topics, d.byID(k.id))
			continue
		}
		m, creatable := d.byName(k.name)
		topics = append(topics, m)
		if creatable && fsm.IsInternalTopic(k.name) { // lag monitors read __consumer_offsets before any group exists
			unknown = append(unknown, d.call.server.coordinatorTopic(k.name).creatable(d.img, k.name))
		} else if creatable {
			unknown = append(unknown, d.defaults.creatable(k.name))
		}
	}
	return topics, unknown
}

// byName describes one topic. For an unknown topic, creatable reports whether to auto-create it.
func (d *topicDescriber) byName(name string) (m kmsg.MetadataResponseTopic, creatable bool) {
	if !d.call.authorizeTopic(name) {
		return failedTopic(&name, fsm.UUID{}, kerr.TopicAuthorizationFailed), false
	}
	if t, ok := d.img.TopicByName(name); ok {
		return d.topic(t), false
	}
	if d.autoCreate && !d.call.authorizeCreate(name) {
		return failedTopic(&name, fsm.UUID{}, kerr.TopicAuthorizationFailed), false
	}
	m = d.header(name)
	m.ErrorCode = kerr.UnknownTopicOrPartition.Code
	if fsm.CheckTopicName(name) != nil {
		m.ErrorCode = kerr.InvalidTopicException.Code
		return m, false
	}
	return m, d.autoCreate
}

// byID describes one topic. The entry for an unknown or denied id has no name.
func (d *topicDescriber) byID(id fsm.UUID) kmsg.MetadataResponseTopic {
	t, ok := d.img.Topic(id)
	switch {
	case d.version < 12: // the name is not nullable yet
		return failedTopic(kmsg.StringPtr(""), id, kerr.InvalidRequest)
	case !ok:
		return failedTopic(nil, id, kerr.UnknownTopicID)
	case !d.call.authorizeTopic(t.Name()):
		return failedTopic(nil, id, kerr.TopicAuthorizationFailed)
	}
	return d.topic(t)
}

// failedTopic returns an entry that has only an error, and the name or id that the client sent.
func failedTopic(name *string, id fsm.UUID, err *kerr.Error) kmsg.MetadataResponseTopic {
	m := kmsg.NewMetadataResponseTopic()
	m.Topic, m.TopicID, m.ErrorCode = name, id, err.Code
	return m
}

// header returns a topic's entry without partitions.
func (d *topicDescriber) header(name string) kmsg.MetadataResponseTopic {
	m := kmsg.NewMetadataResponseTopic()
	m.Topic = kmsg.StringPtr(name)
	m.IsInternal = fsm.IsInternalTopic(name)
	m.Partitions = []kmsg.MetadataResponseTopicPartition{}
	if d.operations {
		m.AuthorizedOperations = int32(d.call.rights.Operations(authorizer.Topic(name)))
	}
	return m
}

func (d *topicDescriber) topic(t *fsm.Topic) kmsg.MetadataResponseTopic {
	m := d.header(t.Name())
	if m.TopicID = t.ID(); d.mirrors && d.img.IsMirrored(t.Name()) {
		wire.SetMirror(&m, d.img.MirrorOf(t.Name()))
	}
	m.Partitions = make([]kmsg.MetadataResponseTopicPartition, 0, t.NumPartitions())
	for i, p := range t.Partitions() {
		m.Partitions = append(m.Partitions, d.partition(fsm.PartitionID{Topic: t.ID(), Partition: i}, p))
	}
	return m
}

func (d *topicDescriber) partition(id fsm.PartitionID, p fsm.Partition) kmsg.MetadataResponseTopicPartition {
	m := kmsg.NewMetadataResponseTopicPartition()
	m.Partition, m.Leader, m.LeaderEpoch = id.Partition, p.Leader, p.LeaderEpoch
	m.Replicas, m.ISR = notNil(p.Replicas), notNil(p.ISR)
	m.OfflineReplicas = []int32{}
	for _, r := range p.Replicas {
		if !d.offered(r) || !d.serves(r, &p) {
			m.OfflineReplicas = append(m.OfflineReplicas, r)
		}
	}
	switch config := &d.call.server.config; {
	case !d.offered(p.Leader):
		m.ErrorCode, m.Leader = d.leaderError(p.Leader), fsm.NoLeader
	case p.Leader != config.NodeID:
	case config.Replicas.Isolated(id):
		m.ErrorCode, m.Leader = kerr.LeaderNotAvailable.Code, fsm.NoLeader
	default:
		d.leads = true
	}
	return m
}

// serves reports whether a broker's replica is in an online log directory.
func (d *topicDescriber) serves(id int32, p *fsm.Partition) bool {
	if len(p.Directories) == 0 {
		return true
	}
	b, ok := d.img.Broker(id)
	return ok && b.Online(p.DirectoryOf(id))
}

// leaderError returns the error code for a leader that the client cannot reach.
func (d *topicDescriber) leaderError(leader int32) int16 {
	if _, registered := d.img.Broker(leader); registered && d.version >= 6 {
		return kerr.ListenerNotFound.Code
	}
	return kerr.LeaderNotAvailable.Code
}

// offered reports whether the response lists a broker.
func (d *topicDescriber) offered(id int32) bool {
	if d.reachable == nil {
		d.reachable = map[int32]bool{}
		for b := range offeredBrokers(d.img, d.call.listener) {
			d.reachable[b.ID] = true
		}
	}
	return d.reachable[id]
}
