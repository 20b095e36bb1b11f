package harness

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// dialTimeout is franz-go's default.
const dialTimeout = 10 * time.Second

// Secrets returns the certificates and client files of a secure cluster.
func (c *Cluster) Secrets() localcluster.Secrets { return localcluster.Secrets(c.dir) }

// CA returns the current CA of a secure cluster, for more certificates.
func (c *Cluster) CA() *pkitest.CA {
	c.t.Helper()
	authority, err := c.Secrets().PKI().Authority()
	if err != nil {
		c.t.Fatal(err)
	}
	return pkitest.From(c.t, authority)
}

// TLSServers are host:port of the listeners that require a client certificate. Replication uses them too.
func (c *Cluster) TLSServers() []string { return slices.Clone(c.ready.TLSServers) }

// AdminTLS returns the certificate of the super user CN=admin. It is nil unless the cluster is secure.
func (c *Cluster) AdminTLS() *tlsfiles.Store { return c.admin.QuorumTLS }

// KafkaOptions lets a client log in at [Cluster.BootstrapServers] as the super user. It is empty unless the cluster is
// secure.
func (c *Cluster) KafkaOptions() []kgo.Opt {
	if !c.options.Secure {
		return nil
	}
	return []kgo.Opt{c.TLSDialer(), kgo.SASL(c.admin.SASL)}
}

// TLSDialer makes a client connect with [Cluster.AdminTLS].
func (c *Cluster) TLSDialer() kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return c.AdminTLS().Dial(ctx, address)
	})
}

func (c *Cluster) loadCredentials() {
	c.t.Helper()
	admin, err := config.LoadClient(c.Secrets().PasswordConfig())
	if err != nil {
		c.t.Fatal(err)
	}
	c.admin = *admin
}
