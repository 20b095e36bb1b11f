package session

import (
	"context"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/image/supervisor"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/client"
)

// Every connection of the tool gets its TLS and SASL settings from this file. TestCommandsDialInOnePlace checks that.

// CommandConfigFlag adds --command-config.
func (s *Session) CommandConfigFlag(flags *pflag.FlagSet) {
	flags.StringVar(&s.CommandConfig, "command-config", os.Getenv("SKIFF_COMMAND_CONFIG"),
		"`FILE` with Kafka's client keys for TLS and SASL (env SKIFF_COMMAND_CONFIG)")
}

// credentials reads the security settings. Order of precedence: --command-config, the profile or else
// SKIFF_COMMAND_CONFIG, the super user of a local cluster, and the node's certificate in a container.
func (s *Session) credentials() (*config.Client, error) {
	if err := s.CheckProfile(); err != nil {
		return nil, err
	}
	if s.CommandConfig != "" {
		return config.LoadClient(s.CommandConfig)
	}
	if path := s.LocalCredentials(); path != "" {
		return config.LoadClient(path)
	}
	if !InContainerImage() || s.OnlyBrokers() || s.profile != "" {
		return &config.Client{}, nil
	}
	c, err := env.LoadRunning("/", os.Environ())
	if err != nil {
		return &config.Client{}, nil // the image can also run only the tool; find reports the error if it matters
	}
	store, err := supervisor.QuorumTLS(c)
	return &config.Client{QuorumTLS: store}, err
}

// LocalCredentials returns a file that `skiff up --secure` wrote, or "" if the command is for another cluster.
func (s *Session) LocalCredentials() string {
	state, err := localcluster.ReadState(s.Data)
	if err != nil || !state.Secure {
		return "" // find reports the error if the directory matters
	}
	found, err := s.Find()
	if err != nil {
		return ""
	}
	own := slices.Concat(state.Addresses(localcluster.Quorum), state.Addresses(localcluster.Broker), state.TLSAddresses())
	if slices.ContainsFunc(slices.Concat(found.Brokers, found.Controllers), func(a string) bool { return !slices.Contains(own, a) }) {
		return ""
	}
	if len(s.Bootstrap) > 0 && !slices.Contains(state.TLSAddresses(), s.Bootstrap[0]) {
		return localcluster.Secrets(s.Data).PasswordConfig()
	}
	return localcluster.Secrets(s.Data).CertificateConfig()
}

// QuorumTLS returns the certificates for connections to quorum nodes, or nil for plaintext.
func (s *Session) QuorumTLS() (*tlsfiles.Store, error) {
	credentials, err := s.credentials()
	if err != nil {
		return nil, err
	}
	return credentials.QuorumTLS, credentials.QuorumError
}

// DialQuorum returns a client for the given quorum nodes.
func (s *Session) DialQuorum(controllers []string) (*client.Client, error) {
	store, err := s.QuorumTLS()
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Controllers: controllers, TLS: store, Dial: s.Dial, StopOnCertificate: true})
}

// ClientConfig returns the settings for package inspect, without addresses.
func (s *Session) ClientConfig() (inspect.Config, error) {
	credentials, err := s.credentials()
	if err != nil {
		return inspect.Config{}, err
	}
	return inspect.Config{ClusterID: s.ClusterID, Credentials: *credentials, Timeout: s.Timeout, ClientID: s.ClientID, Version: daemon.Version(), Dial: s.Dial}, nil
}

type dialKey struct{}

// WithDial returns a context in which commands connect with dial instead of TCP, as tests in a synctest bubble must.
func WithDial(ctx context.Context, dial tlsfiles.DialFunc) context.Context {
	return context.WithValue(ctx, dialKey{}, dial)
}
