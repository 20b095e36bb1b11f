package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestProtectionNamesWhatIsOpen(t *testing.T) {
	now := time.Unix(1e9, 0)
	quorum := func(tls *quorumv1.TLSStatus, left time.Duration) inspect.QuorumStatus {
		return inspect.QuorumStatus{
			Nodes: []inspect.Node{
				{ID: 101, Response: inspect.NodeResponse{
					Status: &quorumv1.StatusResponse{Tls: tls, CertificateExpiresMs: now.Add(left).UnixMilli()},
				}}, {ID: 102},
			},
		}
	}
	reports := []*quorumv1.HealthReport{
		{BrokerId: 1, Health: &quorumv1.BrokerHealth{
			HasAuthorizer: true, Certificates: []*quorumv1.ListenerCertificate{{ExpiresMs: now.UnixMilli() - 1}},
		}},
		{BrokerId: 2, Health: &quorumv1.BrokerHealth{}},
	}
	for want, p := range map[string]Protection{
		"[] [valid]": protectionOf(nil,
			quorum(&quorumv1.TLSStatus{Required: true}, 999*time.Hour), nil, now),
		"[the quorum does] [expires soon]": protectionOf(nil, quorum(&quorumv1.TLSStatus{}, time.Hour), nil, now),
		"[ACLs are ignore] [expired reload failed]": protectionOf(nil,
			quorum(&quorumv1.TLSStatus{Required: true, ReloadError: "x"}, time.Hour), reports, now),
	} {
		var states []string
		for _, c := range p.Certificates {
			states = append(states, c.State)
		}
		got := fmt.Sprintf("[%.15s] %v", strings.Join(p.Weaknesses, ""), states)
		if got != want || p.Off || len(p.Weaknesses) > 1 {
			t.Errorf("got %s (%+v), want %s", got, p, want)
		}
	}
}
