package brokercmd

import (
	"fmt"
	"os"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// admin connects the admin server to the broker.
func admin(broker *brokerd.Broker, values *config.Values, stores tlsfiles.Set, access daemon.AdminAccess) daemon.Admin {
	registry := daemon.NewRegistry()
	registry.MustRegister(brokerd.NewCollector(broker), stores)
	status := func() brokerd.Status { return checkCertificates(broker.Status(), stores.Status(), time.Now()) }
	access.Image = broker.Image
	return daemon.Admin{
		Ready:    func() (bool, string) { s := status(); return s.Ready, s.NotReady },
		InSync:   func() (bool, string) { s := broker.Status(); return s.OutOfSync == "", s.OutOfSync },
		Status:   func() any { return adminStatus(status(), stores) },
		Config:   values,
		Registry: registry,
		Access:   access,
	}
}

// checkCertificates makes a broker unready if one of its certificates has expired, because new connections then fail.
func checkCertificates(s brokerd.Status, certificates []tlsfiles.Status, now time.Time) brokerd.Status {
	for _, c := range certificates {
		if !c.Expires.IsZero() && now.After(c.Expires) {
			s.Ready = false
			s.NotReady = fmt.Sprintf("the certificate of %s expired at %s; renew it, for example with `skiff pki renew`",
				c.Listener, c.Expires.UTC().Format(time.RFC3339))
		}
	}
	return s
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
