package torture

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/test/harness"
)

// outage is a fault that makes clients fail until an operator repairs it.
type outage struct {
	name string
	// sites are what doctor must name.
	sites  []site
	inject func(*stage) (repair func())
}

// victim is the broker that most outages hit.
const victim, victimID = "b2", 2

// outages lists all kinds of outage.
func outages() []outage {
	broker, link, quorum := []site{{victimID}}, []site{{victimID, 3}}, []string{"c1", "c2", "c3"}
	return []outage{
		{"killed broker", broker, down(localcluster.Kill, victim)},
		{"stopped broker", broker, down(localcluster.Stop, victim)},
		{"paused broker", broker, (*stage).pause},
		{"power cut", broker, powerCut(victim)},
		{"power cut of two brokers", []site{{victimID}, {3}}, powerCut(victim, "b3")},

		{"isolated broker", broker, (*stage).isolate},
		{"cut from all nodes", broker, sever(BothWays, "b1", "b3", "c1", "c2", "c3")},
		{"cut from the quorum", broker, sever(BothWays, quorum...)},
		{"one-way cut from the quorum", broker, sever(Inbound, quorum...)},
		{"cut link", link, sever(BothWays, "b3")},
		{"one-way cut link", link, sever(Outbound, "b3")},
		{"one-way cut from the brokers", broker, sever(Inbound, "b1", "b3")},
		{"cut from the clients", broker, sever(Outbound, netns.Host)},

		{"replication name does not resolve", broker, advertise("%[1]s:%[2]d", "b2.invalid:%[3]d")},
		{"client name does not resolve", broker, advertise("b2.invalid:%[2]d", "%[1]s:%[3]d")},
		{"wrong replication port", broker, advertise("%[1]s:%[2]d", "%[1]s:1")},

		{"expired certificate", broker, (*stage).expireCertificate},
		{"certificate for another host", broker, (*stage).certifyAnotherHost},
		{"certificate of another CA", broker, (*stage).certifyByAnotherCA},
		{"denied certificate", broker, (*stage).denyVictim},

		{"full disk", broker, diskFault((*harness.Disk).Fill, (*harness.Disk).Free, victim)},
		{"all disks full", []site{{1}, {2}, {3}}, diskFault((*harness.Disk).Fill, (*harness.Disk).Free, "b1", "b2", "b3")},
		{"hung disk", broker, diskFault((*harness.Disk).Freeze, (*harness.Disk).Thaw, victim)},
		{"read-only disk", broker, breakDisk((*harness.Disk).MakeReadOnly)},
		{"failed disk", broker, breakDisk((*harness.Disk).Fail)},

		{"no majority and a killed broker", []site{{101}, {102}, {victimID}}, down(localcluster.Kill, "c1", "c2", victim)},
	}
}

// down ends nodes with a verb.
func down(verb string, names ...string) func(*stage) func() {
	return func(s *stage) func() {
		s.doAll(verb, names...)
		return func() { s.doAll(localcluster.Restart, names...) }
	}
}

func (s *stage) doAll(verb string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.must(s.do(s.t.Context(), name, verb))
	}
}

func (s *stage) pause() func() {
	s.cluster.Pause(victim)
	return func() { s.cluster.Resume(victim) }
}

func powerCut(names ...string) func(*stage) func() {
	return func(s *stage) func() {
		s.must(s.cutPower(s.t.Context(), names...))
		return func() {
			for _, name := range names {
				s.must(s.powerOn(s.t.Context(), name))
			}
		}
	}
}

func (s *stage) isolate() func() {
	s.cluster.Isolate(victim)
	return func() { s.cluster.Heal(victim) }
}

// sever drops the packets between the victim and others.
func sever(way Way, others ...string) func(*stage) func() {
	return func(s *stage) func() {
		s.must(s.drop(victim, others, way))
		return func() { s.cluster.Heal(victim) }
	}
}

// advertise restarts the victim with other advertised addresses. The arguments of both formats are its host, its port
// for clients and its port for replication.
func advertise(clients, replication string) func(*stage) func() {
	return func(s *stage) func() {
		path := filepath.Join(s.cluster.Dir(), "conf", victim+".properties")
		config, err := os.ReadFile(path)
		s.must(err)
		state, err := localcluster.ReadState(s.cluster.Dir())
		s.must(err)
		spec := state.Nodes[slices.IndexFunc(state.Nodes, func(n localcluster.Spec) bool { return n.Name == victim })]
		line := "advertised.listeners=SASL_SSL://" + clients + ",INTERNAL://" + replication + "\n"
		repair := s.restartWith(path, fmt.Appendf(config, line, spec.Host, spec.Port, spec.TLSPort))
		s.cluster.AwaitReady(victim)
		return repair
	}
}

// replace replaces a file in one step, and returns a function that brings the old content back.
func (s *stage) replace(path string, content []byte) (restore func()) {
	old, err := os.ReadFile(path)
	s.must(errors.Join(err, os.WriteFile(path+".new", content, 0o600), os.Rename(path+".new", path)))
	return func() { s.replace(path, old) }
}

// restartWith restarts the victim with a replaced file. If it can become ready, the caller waits for that. Otherwise
// the restart alone would explain what the prober and doctor see.
func (s *stage) restartWith(path string, content []byte) (repair func()) {
	s.cluster.StopNode(victim)
	restore := s.replace(path, content)
	s.cluster.StartNode(victim)
	return func() {
		restore()
		s.cluster.StartNode(victim)
	}
}

// keystore issues a certificate for the victim, and returns the path and the content of its keystore.
func (s *stage) keystore(ca *pkitest.CA, change func(*x509.Certificate)) (path string, content []byte) {
	holder := pki.Broker(victimID, s.wires.Address(victimID), "127.0.0.1", "::1", "localhost")
	pair := ca.Issue(holder, change)
	return s.cluster.Secrets().PKI().Path(holder.Name, pki.KeystoreFile), slices.Concat(pair.KeyPEM, pair.CertPEM)
}

// expireCertificate lets the certificate of a running broker expire. Its connections to other nodes stay open.
func (s *stage) expireCertificate() func() {
	return s.replace(s.keystore(s.cluster.CA(), func(c *x509.Certificate) { c.NotAfter = time.Now().Add(5 * time.Second) }))
}

func (s *stage) certifyAnotherHost() func() {
	repair := s.restartWith(s.keystore(s.cluster.CA(), func(c *x509.Certificate) { c.IPAddresses = c.IPAddresses[1:] }))
	s.cluster.AwaitReady(victim)
	return repair
}

func (s *stage) certifyByAnotherCA() func() {
	other, err := pki.NewAuthority("local", time.Now())
	s.must(err)
	return s.restartWith(s.keystore(pkitest.From(s.t, other), func(*x509.Certificate) {}))
}

func (s *stage) denyVictim() func() {
	name := fmt.Sprint("skiff://local/broker/", victimID)
	s.skiff("pki", "deny", name)
	return func() { s.skiff("pki", "allow", name) }
}

// diskFault is a fault after which a broker must resume without a restart.
func diskFault(inject, repair func(*harness.Disk) error, names ...string) func(*stage) func() {
	return func(s *stage) func() {
		apply := func(change func(*harness.Disk) error) {
			for _, name := range names {
				s.must(change(s.disks[name]))
			}
		}
		apply(inject)
		return func() { apply(repair) }
	}
}

// breakDisk is a fault that needs a reboot.
func breakDisk(inject func(*harness.Disk) error) func(*stage) func() {
	return func(s *stage) func() {
		s.must(inject(s.disks[victim]))
		return func() {
			s.cluster.StopNode(victim)
			s.must(s.disks[victim].Reboot())
			s.cluster.StartNode(victim)
		}
	}
}
