package cli

import (
	"context"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/client"
)

// Every connection of the tool gets its TLS and SASL settings from this file. TestCommandsDialInOnePlace checks that.

func (f *finder) commandConfigFlag(flags *pflag.FlagSet) {
	flags.StringVar(&f.commandConfig, "command-config", os.Getenv("SKIFF_COMMAND_CONFIG"), "`FILE` with Kafka's client keys for TLS and SASL (env SKIFF_COMMAND_CONFIG)")
}

// credentials reads the security settings. Order of precedence: --command-config, the profile or else
// SKIFF_COMMAND_CONFIG, the super user of a local cluster, and the node's certificate in a container.
func (f *finder) credentials() (*config.Client, error) {
	if err := f.checkProfile(); err != nil {
		return nil, err
	}
	if f.commandConfig != "" {
		return config.LoadClient(f.commandConfig)
	}
	if path := f.localCredentials(); path != "" {
		return config.LoadClient(path)
	}
	if !inContainerImage() || f.onlyBrokers() || f.profile != "" {
		return &config.Client{}, nil
	}
	c, err := config.LoadRunningContainer("/", os.Environ())
	if err != nil {
		return &config.Client{}, nil // the image can also run only the tool; find reports the error if it matters
	}
	store, err := localcluster.QuorumTLS(c)
	return &config.Client{QuorumTLS: store}, err
}

// localCredentials returns a file that `skiff up --secure` wrote, or "" if the command is for another cluster.
func (f *finder) localCredentials() string {
	state, err := localcluster.ReadState(f.data)
	if err != nil || !state.Secure {
		return "" // find reports the error if the directory matters
	}
	found, err := f.find()
	if err != nil {
		return ""
	}
	own := slices.Concat(state.Addresses(localcluster.Quorum), state.Addresses(localcluster.Broker), state.TLSAddresses())
	if slices.ContainsFunc(slices.Concat(found.brokers, found.controllers), func(a string) bool { return !slices.Contains(own, a) }) {
		return ""
	}
	if len(f.bootstrap) > 0 && !slices.Contains(state.TLSAddresses(), f.bootstrap[0]) {
		return localcluster.Secrets(f.data).PasswordConfig()
	}
	return localcluster.Secrets(f.data).CertificateConfig()
}

// quorumTLS returns the certificates for connections to quorum nodes, or nil for plaintext.
func (f *finder) quorumTLS() (*tlsfiles.Store, error) {
	credentials, err := f.credentials()
	if err != nil {
		return nil, err
	}
	return credentials.QuorumTLS, credentials.QuorumError
}

// dialQuorum returns a client for the given quorum nodes.
func (f *finder) dialQuorum(controllers []string) (*client.Client, error) {
	store, err := f.quorumTLS()
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Controllers: controllers, TLS: store, Dial: f.dial, StopOnCertificate: true})
}

// clientConfig returns the settings for package inspect, without addresses.
func (f *finder) clientConfig() (inspect.Config, error) {
	credentials, err := f.credentials()
	if err != nil {
		return inspect.Config{}, err
	}
	return inspect.Config{ClusterID: f.clusterID, Credentials: *credentials, Timeout: f.timeout, ClientID: f.clientID, Version: daemon.Version(), Dial: f.dial}, nil
}

type dialKey struct{}

// WithDial returns a context in which commands connect with dial instead of TCP, as tests in a synctest bubble must.
func WithDial(ctx context.Context, dial tlsfiles.DialFunc) context.Context {
	return context.WithValue(ctx, dialKey{}, dial)
}
