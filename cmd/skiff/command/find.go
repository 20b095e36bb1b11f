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

// finder finds the cluster that a command is about. The first of these that is given decides: --bootstrap-server and --controllers,
// --config, --data, SKIFF_CONTROLLERS, SKIFF_DATA, and the directory skiff-data.
type finder struct {
	bootstrap   []string
	controllers []string
	data        string
	dataFlag    func() bool // reports whether --data was given
	config      string
	timeout     time.Duration
	format      output.Format
	asOf        string // the moment that a reading command looks at; empty for now
	stderr      io.Writer
}

// errNoCluster is returned when nothing says which cluster is meant.
var errNoCluster = config.Usage("name it with --controllers (or SKIFF_CONTROLLERS), --bootstrap-server, --data (or SKIFF_DATA) or --config", "no cluster is named, and there is none in %s", dataDefault())

// addFinder adds the flags that name a cluster to a group of commands.
func addFinder(cmd *cobra.Command) *finder {
	f := &finder{format: output.Table, stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&f.bootstrap, "bootstrap-server", nil, "brokers, `host:port,...`")
	flags.StringSliceVar(&f.controllers, "controllers", nil, "quorum nodes, `host:port,...` (SKIFF_CONTROLLERS)")
	flags.StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of a cluster of `skiff up` (SKIFF_DATA)")
	flags.StringVarP(&f.config, "config", "c", "", "configuration `FILE` of a node, for its bootstrap servers")
	f.timeout = 10 * time.Second
	flags.Var((*patience)(&f.timeout), "timeout", "longest time for the whole command")
	flags.VarP(&f.format, "output", "o", "format of the result")
	f.dataFlag = func() bool { return flags.Changed("data") }
	return f
}

// addresses are where a cluster is reached; either list may be empty.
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
		return addresses{}, config.Usage("start one with `skiff up --data DIRECTORY`, or name another directory", "there is no cluster in %s", f.data)
	}
	return addresses{}, err
}

// knownControllers returns the addresses of quorum nodes that were named or found; none if there are none.
func (f *finder) knownControllers() []string {
	found, err := f.find()
	if err != nil {
		return nil // the command does not need them
	}
	return found.controllers
}

// fromConfig takes the quorum's addresses from a node's file. The file is of either role, so only this one key is judged.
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

// within bounds a command by --timeout.
func (f *finder) within(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	f.stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), f.timeout)
}

// quorum returns a client of the quorum and the addresses it starts from.
func (f *finder) quorum() (*client.Client, []string, error) {
	found, err := f.find()
	if err != nil {
		return nil, nil, err
	}
	if len(found.controllers) == 0 {
		return nil, nil, config.Usage("name the quorum with --controllers", "this command asks the quorum, and only brokers are named")
	}
	c, err := client.New(client.Config{Controllers: found.controllers})
	if err != nil {
		return nil, nil, config.Failed("", "%v", err)
	}
	return c, found.controllers, nil
}

// brokers returns bootstrap servers: those that were named, or else those that the quorum knows.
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
	img, err := f.present(ctx, c, controllers)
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
		return nil, config.Failed("start a broker first", "the quorum at %s knows no live broker", strings.Join(controllers, ", "))
	}
	return slices.Clip(servers), nil
}

// refusedBy words an error of the quorum's client.
func refusedBy(what string, err error) error {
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
