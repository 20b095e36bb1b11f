package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Protection says what keeps strangers out of a cluster.
type Protection struct {
	// Off is set if nothing does: there is no TLS, no SASL and no authorizer.
	Off bool `json:"off"`
	// Weaknesses has a sentence for each thing that is not protected.
	Weaknesses []string `json:"weaknesses"`
	// Unenforced lists the brokers without an authorizer, which ignore the ACLs.
	Unenforced []int32          `json:"brokers_without_authorizer"`
	Listeners  []SharedListener `json:"listeners"`
	// Certificates are those that the nodes report, ordered by expiry.
	Certificates []Certificate `json:"certificates"`
}

// SharedListener is a listener that some brokers have.
type SharedListener struct {
	Name     string  `json:"name"`
	Protocol string  `json:"protocol"`
	Brokers  []int32 `json:"brokers"`
}

// Certificate is the certificate of a node's listener.
type Certificate struct {
	// Role is "broker" or "quorum node".
	Role     string `json:"role"`
	ID       int32  `json:"id"`
	Listener string `json:"listener"`
	// Expires is when the certificate or a CA above it expires.
	Expires time.Time `json:"expires"`
	// State is one of the constants below.
	State       string `json:"state"`
	ReloadError string `json:"reload_error,omitempty"`
}

// Finding describes a certificate that is not [CertificateValid], as doctor does.
func (c Certificate) Finding() *Finding {
	holder := fmt.Sprint(c.Role, " ", c.ID)
	switch c.State {
	case CertificateExpired:
		return expiredProblem(holder, c.Listener, c.Expires)
	case CertificateNotReloaded:
		return reloadNote(holder, c.ReloadError)
	}
	return expiryNote(holder, c.Expires, c.Expires)
}

// The states of a [Certificate].
const (
	CertificateValid       = "valid"
	CertificateExpiresSoon = "expires soon"
	CertificateExpired     = "expired"
	CertificateNotReloaded = "reload failed"
)

// ReadProtection reads the security settings that the nodes report. img is the current metadata.
// It needs Describe on the cluster.
func ReadProtection(ctx context.Context, c *inspect.Cluster, img *fsm.Image) (Protection, error) {
	if err := c.Identify(ctx); err != nil {
		return Protection{}, err
	}
	quorum := c.QuorumStatus(ctx, c.Config().Timeout/5)
	source := quorum.Reference()
	if source == nil {
		return Protection{}, advice.QuorumError("read the security settings",
			fmt.Errorf("no answer from %s", strings.Join(c.Config().Controllers, ", ")))
	}
	reports, err := c.QuorumClient().ListHealth(ctx, source.Address)
	if err != nil {
		return Protection{}, advice.QuorumError("read the security settings", err)
	}
	return protectionOf(sharedListeners(img), quorum, reports, time.Now()), nil
}

func protectionOf(listeners []SharedListener, quorum inspect.QuorumStatus, reports []*quorumv1.HealthReport, now time.Time) Protection {
	p := Protection{Weaknesses: []string{}, Unenforced: []int32{}, Listeners: listeners, Certificates: []Certificate{}}
	var open []int32
	for _, n := range quorum.Nodes {
		if status := n.Response.Status; status != nil {
			p.addCertificate(Certificate{
				Role: "quorum node", ID: n.ID, Listener: "CONTROLLER", ReloadError: status.GetTls().GetReloadError(),
			}, status.GetCertificateExpiresMs(), now)
			if !status.GetTls().GetRequired() {
				open = append(open, n.ID)
			}
		}
	}
	for _, r := range reports {
		for _, c := range r.GetHealth().GetCertificates() {
			p.addCertificate(Certificate{Role: "broker", ID: r.GetBrokerId(), Listener: c.GetListener(), ReloadError: c.GetReloadError()}, c.GetExpiresMs(), now)
		}
		if !r.GetHealth().GetHasAuthorizer() {
			p.Unenforced = append(p.Unenforced, r.GetBrokerId())
		}
	}
	slices.SortStableFunc(p.Certificates, func(a, b Certificate) int { return a.Expires.Compare(b.Expires) })
	p.Off = len(open) > 0 && len(p.Certificates) == 0 && len(p.Unenforced) == len(reports)
	if len(open) > 0 {
		p.Weaknesses = append(p.Weaknesses,
			"the quorum does not require certificates, so every host that reaches it controls the cluster")
	}
	if len(p.Unenforced) > 0 {
		p.Weaknesses = append(p.Weaknesses, fmt.Sprintf("ACLs are ignored by %d of %d brokers, which lack `authorizer.class.name`", len(p.Unenforced), len(reports)))
	} else if len(reports) == 0 && len(p.Listeners) > 0 {
		p.Weaknesses = append(p.Weaknesses, "no broker has reported whether it enforces ACLs")
	}
	for _, l := range p.Listeners {
		switch p.Off = p.Off && l.Protocol == "PLAINTEXT"; l.Protocol {
		case "PLAINTEXT":
			p.Weaknesses = append(p.Weaknesses, fmt.Sprintf("the listener %s has no login and no encryption", l.Name))
		case "SASL_PLAINTEXT":
			p.Weaknesses = append(p.Weaknesses, fmt.Sprintf("the listener %s has no encryption", l.Name))
		}
	}
	return p
}

func (p *Protection) addCertificate(c Certificate, expiresMs int64, now time.Time) {
	switch c.Expires = time.UnixMilli(expiresMs).UTC(); {
	case expiresMs <= 0:
		return
	case c.Expires.Before(now):
		c.State = CertificateExpired
	case c.ReloadError != "":
		c.State = CertificateNotReloaded
	case c.Expires.Sub(now) < tlsfiles.ExpiryWarning:
		c.State = CertificateExpiresSoon
	default:
		c.State = CertificateValid
	}
	p.Certificates = append(p.Certificates, c)
}

// protocolNames has the ids of Kafka's SecurityProtocol enum.
var protocolNames = map[int32]string{0: "PLAINTEXT", protocolSSL: "SSL", 2: "SASL_PLAINTEXT", protocolSASLSSL: "SASL_SSL"}

func sharedListeners(img *fsm.Image) []SharedListener {
	list := []SharedListener{}
	for b := range img.Brokers() {
		for _, l := range b.Listeners {
			protocol := cmp.Or(protocolNames[l.SecurityProtocol], "unknown")
			i := slices.IndexFunc(list, func(s SharedListener) bool { return s.Name == l.Name && s.Protocol == protocol })
			if i < 0 {
				i, list = len(list), append(list, SharedListener{Name: l.Name, Protocol: protocol})
			}
			list[i].Brokers = append(list[i].Brokers, b.ID)
		}
	}
	return list
}
