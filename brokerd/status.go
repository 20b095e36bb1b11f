package brokerd

import (
	"cmp"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/fsm"
)

// Status is a snapshot of a broker's state, for the admin server and metrics.
type Status struct {
	// NodeID is the broker id; ClusterID is empty before the first contact with a quorum.
	NodeID    int32
	ClusterID string
	// BrokerEpoch is -1 until the broker is registered.
	BrokerEpoch int64
	State       lifecycle.State
	// HeardBy is the controller epoch in the last heartbeat response, or 0.
	HeardBy int64
	// Fenced is true unless the broker's own image shows this process as unfenced.
	Fenced bool
	// Image is the last fully applied metadata, or nil. Applied is its metadata offset.
	Image   *fsm.Image
	Applied int64
	// Frozen describes a metadata entry that cannot be applied, and Alarm a digest mismatch. Both are normally empty.
	Frozen, Alarm string
	// Replicas holds the statistics of the replica manager.
	Replicas replica.Stats
	// Kafka holds the statistics of the Kafka server.
	Kafka kafka.Stats
	// Groups holds the statistics of the group coordinator.
	Groups group.Stats
	// Transactions holds the statistics of the transaction coordinator.
	Transactions txn.Stats
	// Ready reports whether the broker is serving normally. If not, NotReady gives the reason.
	Ready    bool
	NotReady string
	// CutOff is true if the broker has lost contact with the controller and with all its in-sync followers.
	CutOff bool
	// Outdated is true while a hung disk blocks the metadata, and the broker sends its clients away.
	Outdated bool
	// OutOfSync is empty once this process has been in all its ISRs and has had its signing keys.
	// Until then it gives the reason.
	OutOfSync string
	// Exposed names the listeners that have no TLS and that other hosts can reach.
	Exposed []string
}

// Status returns the broker's current state. It is safe for concurrent use.
func (b *Broker) Status() Status {
	life := b.session.state()
	s := Status{
		NodeID: b.cfg.NodeID, ClusterID: b.client.ClusterID(), BrokerEpoch: life.Epoch, State: life.State, Fenced: true,
		Image: b.metadata.AppliedImage(), Applied: b.metadata.Applied(),
		Replicas: b.replicas.Stats(), Kafka: b.server.Stats(), Groups: b.groups.Stats(),
		Transactions: b.transactions.Stats(),
	}
	if s.Image != nil {
		s.ClusterID = s.Image.ClusterID()
		if me, ok := s.Image.Broker(b.cfg.NodeID); ok && me.IncarnationID == b.incarnation {
			s.Fenced = me.Fenced
		}
	}
	for _, l := range b.cfg.Listeners {
		if l.Exposed {
			s.Exposed = append(s.Exposed, l.Name)
		}
	}
	s.HeardBy = b.session.lastHeardBy()
	s.Frozen, s.Alarm = text(b.metadata.Frozen()), text(b.metadata.Alarm())
	if reason := b.outOfSync.Load(); reason != nil {
		s.OutOfSync = *reason
	}
	s.CutOff, s.Outdated = b.replicas.CutOff(), b.replicas.Outdated()
	s.NotReady = s.notReady()
	for _, l := range b.cfg.Listeners {
		if missing, _ := l.Security.SASL.SigningKeys(); missing { // a rolling update with a wrong URL must stop here
			reason := "listener " + l.Name + " has no signing keys for OAUTHBEARER; check sasl.oauthbearer.jwks.endpoint.url"
			s.NotReady, s.OutOfSync = cmp.Or(s.NotReady, reason), cmp.Or(s.OutOfSync, reason)
		}
	}
	s.Ready = s.NotReady == ""
	return s
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// notReady returns why the broker is not ready, or "".
func (s Status) notReady() string {
	switch {
	case s.Frozen != "":
		return s.Frozen
	case s.Alarm != "":
		return s.Alarm
	case s.BrokerEpoch < 0:
		return "not registered with the controller"
	case s.State != lifecycle.StateRunning:
		return fmt.Sprintf("state is %s", s.State)
	case s.Fenced:
		return "fenced"
	case s.Outdated:
		return "a hung disk blocks the metadata"
	case s.CutOff:
		return "no contact with the controller or an in-sync follower for a session timeout"
	default:
		return ""
	}
}
