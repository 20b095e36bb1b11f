package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/skiffmq/skiff/fsm"
)

// State is what the caller has read of a cluster. It has at least the objects that an export or a plan needs.
type State struct {
	// Topics includes the internal ones. If Partial is set, there may be more that the caller may not describe.
	Topics  map[string]LiveTopic
	Partial bool
	// MovesHidden is set if the caller may not list the moves. A partition that moves then has too many replicas.
	MovesHidden bool
	Brokers     map[int32]Broker
	// Configs has an element for each resource that was read. Skiff has no config that is a secret.
	Configs map[fsm.ConfigResource]map[string]string
	ACLs    map[fsm.ACL]bool
	Quotas  map[fsm.QuotaEntity]map[string]float64
	// Users has the iterations of each credential.
	Users map[UserName]map[fsm.ScramMechanism]int32
}

// LiveTopic is a topic of the cluster.
type LiveTopic struct {
	ID       fsm.UUID
	Internal bool
	// Mirror is the mirror that the topic follows, or empty.
	Mirror string
	// Deleted means that the topic does not exist, and that an undelete would give it this state.
	Deleted bool
	// LastFactor is the replication factor at the deletion.
	LastFactor int32
	Partitions []Partition
}

// Partition is the assignment of a partition. During a move, Replicas is the target.
type Partition struct {
	Leader        int32
	Replicas, ISR []int32
}

// Broker is a registered broker.
type Broker struct {
	Rack string
	// Open is set if the broker can get new replicas now.
	Open bool
}

// NewState returns the state of an empty cluster.
func NewState() *State {
	return &State{
		Topics: map[string]LiveTopic{}, Brokers: map[int32]Broker{},
		Configs: map[fsm.ConfigResource]map[string]string{},
		ACLs:    map[fsm.ACL]bool{}, Quotas: map[fsm.QuotaEntity]map[string]float64{},
		Users: map[UserName]map[fsm.ScramMechanism]int32{},
	}
}

// Manages reports false for the configs of a node that is not a broker. Kafka's protocol cannot list them.
func (s *State) Manages(r fsm.ConfigResource) bool {
	id, _ := strconv.ParseInt(r.Name, 10, 32)
	_, registered := s.Brokers[int32(id)]
	return registered || KindOf(r) != Brokers
}

// Factors returns the fewest and the most replicas of a partition.
func (t LiveTopic) Factors() (least, most int32) {
	for i, p := range t.Partitions {
		n := int32(len(p.Replicas))
		most = max(most, n)
		if i == 0 || n < least {
			least = n
		}
	}
	return least, most
}

// Export returns the manifest of the objects in a scope.
// With asOf, the metadata offset of a past state, topics have ids.
func (s *State) Export(scope Scope, asOf *int64) *Manifest {
	m := newManifest()
	m.Kinds, m.Scopes, m.AsOf = scope.Kinds, []Scope{scope}, asOf
	for r := range s.Configs {
		if scope.Covers(r) {
			s.exportResource(m, r)
		}
	}
	for a := range s.ACLs {
		switch why := whyInvalid(a); {
		case !scope.Covers(a):
		case why != "":
			m.Omitted = append(m.Omitted, fmt.Sprintf("the ACL %q: %s", a, why))
		default:
			m.ACLs[a] = true
		}
	}
	for entity, limits := range s.Quotas {
		switch {
		case !scope.Covers(entity):
		case !Listable(entity):
			m.Omitted = append(m.Omitted, fmt.Sprintf("the quota of %s: a file cannot have the name %s", entity, defaultName))
		default:
			m.Quotas[entity] = limits
		}
	}
	for name, credentials := range s.Users {
		switch {
		case !scope.Covers(name):
		case len(credentials) == 1:
			m.Users[name] = User{Mechanism: slices.Collect(maps.Keys(credentials))[0]}
		default:
			m.Users[name] = User{}
		}
	}
	slices.Sort(m.Omitted)
	return m
}

// Listable reports whether a file can name the entity of a quota.
func Listable(e fsm.QuotaEntity) bool {
	return e.User.Name != defaultName && e.ClientID.Name != defaultName
}

func (s *State) exportResource(m *Manifest, r fsm.ConfigResource) {
	live, isTopic := s.Topics[r.Name], KindOf(r) == Topics
	if isTopic && live.Internal {
		return
	}
	configs := map[string]string{}
	for key, value := range s.Configs[r] {
		switch err := CheckConfig(r, key, value); {
		case !s.Manages(r):
			m.Omitted = append(m.Omitted, fmt.Sprintf("%s of node %s, which is not a broker", key, r.Name))
		case err == nil:
			configs[key] = value
		case !ofMoves(key):
			m.Omitted = append(m.Omitted, fmt.Sprintf("%s of %s: %v", key, r, err))
		}
	}
	if isTopic || len(configs) > 0 {
		m.Configs[r] = configs
	}
	if isTopic {
		least, most := live.Factors()
		t := Topic{Partitions: int32(len(live.Partitions)), ReplicationFactor: most}
		if s.MovesHidden {
			t.ReplicationFactor = least
		}
		if m.AsOf != nil {
			t.ID = live.ID
		}
		m.Topics[r.Name] = t
	}
}
