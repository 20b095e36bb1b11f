package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/quorum/client"
)

// finder holds the flags that most commands share, and uses them to locate the cluster. Order of precedence:
// --bootstrap-server and --controllers, --config, --data, SKIFF_CONTROLLERS, SKIFF_DATA, and ./skiff-data.
type finder struct {
	bootstrap   []string
	controllers []string
	data        string
	dataFlag    func() bool // reports whether --data was given
	config      string
	timeout     time.Duration
	format      output.Format
	asOf        string // value of --as-of; empty means now
	stderr      io.Writer
}

// errNoCluster is returned when no flag, variable or default directory identifies a cluster.
var errNoCluster = config.Usage("pass --controllers (or set SKIFF_CONTROLLERS), --bootstrap-server, --data (or set SKIFF_DATA) or --config", "no cluster was specified, and %s contains no local cluster", dataDefault())

// addFinder adds the shared flags to a command and its subcommands.
func addFinder(cmd *cobra.Command) *finder {
	f := &finder{format: output.Table, stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&f.bootstrap, "bootstrap-server", nil, "addresses of brokers, as `host:port,...`")
	flags.StringSliceVar(&f.controllers, "controllers", nil, "addresses of quorum nodes, as `host:port,...` (env SKIFF_CONTROLLERS)")
	flags.StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	flags.StringVarP(&f.config, "config", "c", "", "read the quorum's addresses from a node's configuration `FILE`")
	f.timeout = 10 * time.Second
	flags.Var((*timeoutFlag)(&f.timeout), "timeout", "time limit for the whole command")
	flags.VarP(&f.format, "output", "o", "output format")
	f.dataFlag = func() bool { return flags.Changed("data") }
	return f
}

// addresses holds the endpoints of a cluster. Either list may be empty.
type addresses struct{ brokers, controllers []string }

// find returns the addresses of the cluster.
func (f *finder) find() (addresses, error) {
	if len(f.bootstrap) > 0 || len(f.controllers) > 0 {
		return addresses{brokers: f.bootstrap, controllers: f.controllers}, nil
	}
	if f.config != "" {
		return f.fromConfig()
	}
	if controllers := os.Getenv("SKIFF_CONTROLLERS"); controllers != "" && !f.dataFlag() {
		return addresses{controllers: strings.Split(strings.ReplaceAll(controllers, " ", ""), ",")}, nil
	}
	state, err := localcluster.ReadState(f.data)
	if err == nil {
		return addresses{brokers: state.Addresses(localcluster.Broker), controllers: state.Addresses(localcluster.Quorum)}, nil
	}
	if errors.Is(err, os.ErrNotExist) && !f.dataFlag() && os.Getenv("SKIFF_DATA") == "" {
		return addresses{}, errNoCluster
	}
	if errors.Is(err, os.ErrNotExist) {
		return addresses{}, config.Usage("start one with `skiff up --data DIRECTORY`, or pass another directory", "there is no cluster in %s", f.data)
	}
	return addresses{}, err
}

// knownControllers returns the quorum's addresses, or nil if no cluster can be found.
func (f *finder) knownControllers() []string {
	found, err := f.find()
	if err != nil {
		return nil // the addresses are optional for the caller
	}
	return found.controllers
}

// fromConfig reads the quorum's addresses from a node's configuration file. It tries both roles.
func (f *finder) fromConfig() (addresses, error) {
	var first error
	for _, role := range []config.Role{config.RoleBroker, config.RoleQuorum} {
		values, err := config.Load(role, config.Input{File: f.config, FileGiven: true, Env: os.Environ()})
		if err != nil {
			first = errors.Join(first, err)
			continue
		}
		if servers := values.BootstrapServers(); len(servers) > 0 {
			return addresses{controllers: servers}, nil
		}
		return addresses{}, config.Usage("add it, or use --controllers", "%s has no controller.quorum.bootstrap.servers", f.config)
	}
	return addresses{}, first
}

// withTimeout returns the command's context, limited by --timeout.
func (f *finder) withTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	f.stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), f.timeout)
}

// quorum returns a quorum client and its bootstrap addresses.
func (f *finder) quorum() (*client.Client, []string, error) {
	found, err := f.find()
	if err != nil {
		return nil, nil, err
	}
	if len(found.controllers) == 0 {
		return nil, nil, config.Usage("pass --controllers", "this command needs the quorum's addresses, but only brokers were specified")
	}
	c, err := client.New(client.Config{Controllers: found.controllers})
	if err != nil {
		return nil, nil, config.Failed("", "%v", err)
	}
	return c, found.controllers, nil
}

// brokers returns the bootstrap servers. If none were specified, it gets the live brokers from the quorum.
func (f *finder) brokers(ctx context.Context) ([]string, error) {
	found, err := f.find()
	if err != nil {
		return nil, err
	}
	if len(found.brokers) > 0 {
		return found.brokers, nil
	}
	c, controllers, err := f.quorum()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	img, err := f.currentImage(ctx, c, controllers)
	if err != nil {
		return nil, err
	}
	var servers []string
	for b := range img.Brokers() {
		if !b.Fenced && len(b.Listeners) > 0 {
			servers = append(servers, b.Listeners[0].Address())
		}
	}
	if len(servers) == 0 {
		return nil, config.Failed("start a broker first", "the quorum at %s has no live brokers", strings.Join(controllers, ", "))
	}
	return slices.Clip(servers), nil
}

// quorumError converts an error of the quorum client to an exit error, with a next step if one is known.
func quorumError(what string, err error) error {
	var exit *config.ExitError
	if errors.As(err, &exit) {
		return err
	}
	var refused *client.Error
	if errors.As(err, &refused) {
		return &config.ExitError{Code: config.ExitFailed, Cause: fmt.Sprintf("%s: %s", what, refused.Message), Fix: fixForCode(refused.Code), Err: err}
	}
	return &config.ExitError{Code: config.ExitFailed, Cause: fmt.Sprintf("%s: %v", what, err), Err: err}
}
