package inspect

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/cmd/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// smallMTU silently drops large writes.
type smallMTU struct{ net.Conn }

func (c smallMTU) Write(b []byte) (int, error) {
	if len(b) > 1400 {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestDoctorFindsANetworkThatDropsLargePackets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := configOf(replicatedCluster(t, 1, nil).Quorum)
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err == nil && address == "b2:9092" {
				conn = smallMTU{conn}
			}
			return conn, err
		}
		checkCause(t, examine(t, cfg).Problems, finding.Address, "of broker 2 responds to a small request, but not")
	})
}

func TestADeniedFileIsNotTreatedAsDamage(t *testing.T) {
	b := &probedBroker{Broker: &fsm.Broker{ID: 1}, health: &quorumv1.BrokerHealth{FailedReplicas: []*quorumv1.FailedReplica{{Topic: "t", Denied: true}}}}
	if fix := b.offlineReplicas(nil).Fix; !strings.Contains(fix, "limit") || strings.Contains(fix, "backup") {
		t.Errorf("the advice is %q", fix)
	}
}
