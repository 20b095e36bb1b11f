package localcluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
)

// tlsPortOffset puts a broker's listener for client certificates on 9094.
const tlsPortOffset = 9094 - 9092

// Secrets is the directory of a cluster that was created with [Options.Secure]. It has the certificates, and the
// credentials of the super user "admin".
type Secrets string

// PKI returns the directory of the CA and the certificates.
func (s Secrets) PKI() pki.Directory { return pki.Directory(s.path("pki")) }

// CertificateConfig returns the path of Kafka client properties for the SSL listeners and the quorum.
func (s Secrets) CertificateConfig() string { return s.path("client-ssl.properties") }

// PasswordConfig returns the path of Kafka client properties for the SASL_SSL listeners and the quorum.
func (s Secrets) PasswordConfig() string { return s.path("client.properties") }

// KcatConfig returns the path of librdkafka's properties for the SASL_SSL listeners.
func (s Secrets) KcatConfig() string { return s.path("kcat.conf") }

// Password returns the password that the super user was created with.
func (s Secrets) Password() (string, error) {
	data, err := os.ReadFile(s.passwordFile())
	return strings.TrimSpace(string(data)), err
}

func (s Secrets) passwordFile() string { return s.path("admin.password") }

func (s Secrets) path(name string) string { return filepath.Join(string(s), name) }

// prepare creates the missing certificates and the password, renews old certificates, and writes the clients' files.
func (s Secrets) prepare(nodes []Spec) error {
	holders := []pki.Holder{pki.Client(pki.Admin)}
	for _, n := range nodes {
		holders = append(holders, n.holder())
	}
	if _, err := s.PKI().Create(pki.CreateOptions{Cluster: "local", Holders: holders}, time.Now()); err != nil {
		return exit.Failed("remove "+string(s.PKI())+" to get new certificates", "%v", err)
	}
	if _, err := s.PKI().Renew(false, time.Now()); err != nil {
		return exit.Failed("remove "+string(s.PKI())+" to get new certificates", "%v", err)
	}
	password, err := s.Password()
	if errors.Is(err, fs.ErrNotExist) {
		password = rand.Text()
		err = writeFile(s.passwordFile(), []byte(password+"\n"))
	}
	if err != nil {
		return err
	}
	write := func(path string, lines ...string) error {
		return writeFile(path, []byte(strings.Join(lines, "\n")+"\n"))
	}
	return errors.Join(
		write(s.CertificateConfig(), append(s.stores(pki.Admin), "security.protocol=SSL")...),
		write(s.PasswordConfig(), append(s.stores(pki.Admin), "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
			fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", pki.Admin, password))...),
		write(s.KcatConfig(), "security.protocol=SASL_SSL", "ssl.ca.location="+s.PKI().Path("", pki.CAFile),
			"sasl.mechanism=SCRAM-SHA-512", "sasl.username="+pki.Admin, "sasl.password="+password),
	)
}

// stores returns the properties that name a holder's files. Key and certificate are in one file, so that a node that
// starts during a renewal finds a matching pair.
func (s Secrets) stores(holder string) []string {
	return []string{
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + escapeProperty(s.PKI().Path(holder, pki.KeystoreFile)),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + escapeProperty(s.PKI().Path(holder, pki.CAFile)),
	}
}

// properties returns the security settings of a node.
func (s Secrets) properties(n Spec) []string {
	lines := append(s.stores(n.holder().Name),
		"listener.security.protocol.map=SASL_SSL:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL",
		"controller.listener.names=CONTROLLER",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"admin.allow.anonymous=true", // an address in a network namespace is not loopback, but just as local
		"node.identity=certificate",
		"super.users=User:CN=admin;User:admin",
	)
	if n.Role == Broker {
		lines = append(lines, "inter.broker.listener.name=INTERNAL",
			"listener.name.internal.ssl.client.auth=required", "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256")
	}
	return lines
}

// printUsage prints commands that connect to a broker.
func (s Secrets) printUsage(w io.Writer, broker Spec) {
	fmt.Fprintf(w, "\nTLS, SASL and ACLs are on. To connect as the super user admin:\n  kcat -F %s -b %s -L\n",
		advice.ShellQuote(s.KcatConfig()), broker.Address())
	fmt.Fprintf(w, "  kafka-topics.sh --command-config %s --bootstrap-server %s --list\n",
		advice.ShellQuote(s.PasswordConfig()), broker.Address())
	fmt.Fprintf(w, "  skiff topic list --data %s\nClients with a certificate use %s.\n",
		advice.ShellQuote(string(s)), broker.TLSAddress())
}

func (s Spec) holder() pki.Holder {
	hosts := slices.Compact([]string{s.host(), loopback, "::1", "localhost"})
	if s.Role == Quorum {
		return pki.Controller(s.ID, hosts...)
	}
	return pki.Broker(s.ID, hosts...)
}

// TLSAddress returns host:port of a broker's listener for replication and for clients with a certificate.
func (s Spec) TLSAddress() string {
	host, _, _ := net.SplitHostPort(s.Address()) // Address always has a port
	return net.JoinHostPort(host, strconv.Itoa(s.TLSPort))
}

// listeners returns the addresses of all listeners except the admin server.
func (s Spec) listeners() []string {
	if s.TLSPort == 0 {
		return []string{s.Address()}
	}
	return []string{s.Address(), s.TLSAddress()}
}

// TLSAddresses returns [Spec.TLSAddress] of each broker. It is empty unless the cluster is secure.
func (s State) TLSAddresses() (list []string) {
	for _, n := range s.Nodes {
		list = append(list, n.listeners()[1:]...)
	}
	return list
}

// assignPorts completes the ports of new nodes.
func (s State) assignPorts(nodes []Spec) error {
	for i, n := range nodes {
		if s.Secure && n.Role == Broker {
			nodes[i].TLSPort = n.Port + tlsPortOffset
		}
	}
	if s.Base == 0 {
		return freePorts(nodes)
	}
	return nil
}
