package brokercmd

import (
	"os"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/daemon"
	"github.com/skiffmq/skiff/security/tlsfiles"
)

// admin connects the admin server to the broker.
func admin(broker *brokerd.Broker, stores tlsfiles.Set, access daemon.AdminAccess) daemon.Admin {
	registry := daemon.NewRegistry()
	registry.MustRegister(brokerd.NewCollector(broker), stores)
	return daemon.Admin{
		Ready:    func() (bool, string) { s := broker.Status(); return s.Ready, s.NotReady },
		Status:   func() any { return adminStatus(broker.Status(), stores) },
		Registry: registry,
		Access:   access,
	}
}

// adminStatus converts the broker's status for /status.
func adminStatus(s brokerd.Status, stores tlsfiles.Set) daemon.Status {
	out := daemon.Status{
		Role: "broker", NodeID: s.NodeID, PID: os.Getpid(), ClusterID: s.ClusterID,
		Ready: s.Ready, NotReadyReason: s.NotReady, Version: daemon.Version(), TLS: stores.Status(),
		BrokerStatus: &daemon.BrokerStatus{
			BrokerEpoch: s.BrokerEpoch, State: s.State.String(), Fenced: s.Fenced,
			Partitions: s.Replicas.Partitions, Led: s.Replicas.Led, Exposed: s.Exposed,
		},
	}
	if img := s.Image; img != nil {
		out.SetImage(img)
	}
	return out
}
