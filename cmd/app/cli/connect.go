package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// finder holds the flags that most commands share, and uses them to locate the cluster. Order of precedence:
// --bootstrap-server and --controllers, --config, --data, SKIFF_CONTROLLERS, SKIFF_DATA, and ./skiff-data. If a profile
// applies, it fills bootstrap, controllers and commandConfig before the command runs.
type finder struct {
	bootstrap     []string
	controllers   []string
	data          string
	dataFlag      func() bool // reports whether --data was given
	config        string
	commandConfig string
	timeout       time.Duration
	format        output.Format
	asOf          string // value of --as-of; empty means now
	stderr        io.Writer
	// profile is the name of the profile in use, or empty. reportProfile is called through checkProfile.
	profile       string
	reportProfile func() error
	// found are the addresses of the quorum that needQuorum has got from the brokers.
	found []string
	// clusterID is set by the first connection, so that all clients of one command use the same cluster.
	clusterID string
	// clientID is the client id that brokers see. It may be empty.
	clientID string
	// dial is nil, unless [WithDial] replaces TCP.
	dial tlsfiles.DialFunc
}

// errNoCluster is returned when no flag, variable or default directory identifies a cluster.
var errNoCluster = exit.Usage("pass --controllers (or set SKIFF_CONTROLLERS), --bootstrap-server, --data (or set SKIFF_DATA), --config or --profile", "no cluster was specified, and %s contains no local cluster", dataDefault())

// addFinder adds the shared flags to a command and its subcommands.
func addFinder(cmd *cobra.Command) *finder {
	f := &finder{format: output.Table, stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&f.bootstrap, "bootstrap-server", nil, "addresses of brokers, as `host:port,...`")
	flags.StringSliceVar(&f.controllers, "controllers", nil, "addresses of quorum nodes, as `host:port,...` (env SKIFF_CONTROLLERS)")
	flags.StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	flags.StringVarP(&f.config, "config", "c", "", "read the quorum's addresses from a node's configuration `FILE`")
	f.commandConfigFlag(flags)
	f.profileFlag(cmd)
	cmd.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		f.dial, _ = cmd.Context().Value(dialKey{}).(tlsfiles.DialFunc)
		f.useProfile(cmd)
	}
	f.timeout = 10 * time.Second
	flags.Var((*timeoutFlag)(&f.timeout), "timeout", "time limit for the whole command")
	flags.VarP(&f.format, "output", "o", "output format")
	f.dataFlag = func() bool { return flags.Changed("data") }
	return f
}

// addresses holds the endpoints of a cluster. Either list may be empty.
type addresses struct {
	brokers, controllers []string
	tlsBrokers           []string // the SSL listeners of a secure local cluster
	local                bool     // the addresses are from the directory of `skiff up`
}

// localFinder returns a finder for the local cluster in a directory.
func localFinder(data string, timeout time.Duration) *finder {
	return &finder{data: data, dataFlag: func() bool { return true }, timeout: timeout, stderr: io.Discard}
}

// find returns the addresses of the cluster.
func (f *finder) find() (addresses, error) {
	if err := f.checkProfile(); err != nil {
		return addresses{}, err
	}
	if len(f.bootstrap) > 0 || len(f.controllers) > 0 {
		return addresses{brokers: f.bootstrap, controllers: slices.Concat(f.controllers, f.found)}, nil
	}
	if f.config != "" {
		return f.fromConfig()
	}
	if controllers := os.Getenv("SKIFF_CONTROLLERS"); controllers != "" && !f.dataFlag() {
		return addresses{controllers: strings.Split(strings.ReplaceAll(controllers, " ", ""), ",")}, nil
	}
	state, err := localcluster.ReadState(f.data)
	if err == nil {
		return addresses{brokers: state.Addresses(localcluster.Broker), controllers: state.Addresses(localcluster.Quorum), tlsBrokers: state.TLSAddresses(), local: true}, nil
	}
	if errors.Is(err, os.ErrNotExist) && !f.dataFlag() && os.Getenv("SKIFF_DATA") == "" {
		if inContainerImage() {
			return containerAddresses()
		}
		return addresses{}, errNoCluster
	}
	if errors.Is(err, os.ErrNotExist) {
		return addresses{}, exit.Usage("start one with `skiff up --data DIRECTORY`, or pass another directory", "there is no cluster in %s", f.data)
	}
	return addresses{}, err
}

// checkRunning fails for a local cluster that is stopped. Another cluster may be using its ports.
func (f *finder) checkRunning() error {
	if found, err := f.find(); err != nil || !found.local || !localcluster.IsStopped(f.data) {
		return nil // the caller reports the error of find
	}
	return exit.Failed(fmt.Sprintf("start it with `skiff up --data %s`, or name another cluster with --data, SKIFF_DATA or --profile", f.data),
		"the cluster in %s is not running", f.data)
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
		return addresses{}, exit.Usage("add it, or use --controllers", "%s has no controller.quorum.bootstrap.servers", f.config)
	}
	return addresses{}, first
}

// withTimeout returns the command's context, limited by --timeout.
func (f *finder) withTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	f.stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), f.timeout)
}

// needQuorum asks the brokers for the quorum's addresses, if the flags name only brokers. Requests that brokers serve
// still go to them, because the user's login and ACLs apply there.
func (f *finder) needQuorum(ctx context.Context) error {
	if !f.onlyBrokers() || f.found != nil {
		return nil
	}
	cfg, err := f.clusterConfig()
	if err != nil {
		return err
	}
	cfg.ClientID = inspect.DoctorClientID
	c := inspect.New(cfg)
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, f.timeout/2)
	defer cancel()
	f.found, f.clusterID, err = c.FindQuorum(ctx)
	return err
}

// openWithQuorum is like openCluster, for calls that need the quorum.
func (f *finder) openWithQuorum(ctx context.Context) (*inspect.Cluster, error) {
	if err := f.needQuorum(ctx); err != nil {
		return nil, err
	}
	return f.openCluster()
}

// quorum returns a quorum client and its bootstrap addresses. It fails if the addresses lead to different clusters.
func (f *finder) quorum(ctx context.Context) (*client.Client, []string, error) {
	if err := cmp.Or(f.checkRunning(), f.needQuorum(ctx)); err != nil {
		return nil, nil, err
	}
	c, controllers, err := f.anyQuorum()
	if err != nil {
		return nil, nil, err
	}
	if f.clusterID == "" && len(controllers) > 1 {
		if f.clusterID, err = inspect.IdentifyCluster(ctx, c, controllers); err != nil {
			c.Close()
			return nil, nil, err
		}
	}
	c.SetClusterID(f.clusterID)
	return c, controllers, nil
}

// anyQuorum is like quorum, but does not compare the clusters. It is for commands that only report the health.
func (f *finder) anyQuorum() (*client.Client, []string, error) {
	found, err := f.find()
	if err != nil {
		return nil, nil, err
	}
	if len(found.controllers) == 0 {
		return nil, nil, inspect.ErrOnlyBrokers
	}
	c, err := f.dialQuorum(found.controllers)
	return c, found.controllers, err
}

// withQuorum calls do with a quorum client, within --timeout.
func (f *finder) withQuorum(cmd *cobra.Command, verb string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	c, _, err := f.quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(ctx, c); err != nil {
		return advice.QuorumError(verb, err)
	}
	return nil
}

// requestContext returns a new request id together with the local user's name, which the history records. Retries must
// reuse the context, so that the controller can recognise them.
func requestContext(kind string) *controllerv1.RequestContext {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // crypto/rand.Read never returns an error
	who := "operator"
	if u, err := user.Current(); err == nil {
		who = u.Username
	}
	return &controllerv1.RequestContext{RequestId: id, Cause: &metadatav1.Cause{Principal: "Operator:" + who, RequestKind: kind}}
}

// openCluster returns the cluster that the flags name. The caller closes it.
func (f *finder) openCluster() (*inspect.Cluster, error) {
	cfg, err := f.clusterConfig()
	if err != nil {
		return nil, err
	}
	return inspect.New(cfg), nil
}

// clusterConfig returns the addresses and the credentials of the cluster that the flags name.
func (f *finder) clusterConfig() (cfg inspect.Config, _ error) {
	found, err := f.find()
	if err != nil {
		return cfg, err
	}
	if cfg, err = f.clientConfig(); err != nil {
		return cfg, err
	}
	cfg.Controllers, cfg.Brokers, cfg.ClientAddresses = found.controllers, found.brokers, slices.Concat(found.brokers, found.tlsBrokers)
	if cfg.Credentials.Protocol == "SSL" && len(found.tlsBrokers) > 0 {
		cfg.Brokers = found.tlsBrokers
	}
	if found.local {
		cfg.LocalFixes = f.fetchLocalFixes
	}
	return cfg, nil
}

// readCluster makes one call to the cluster, and prints the warnings of the result.
func readCluster[T any](f *finder, call func(*inspect.Cluster) (inspect.Result[T], error)) (none T, _ error) {
	if err := f.checkRunning(); err != nil {
		return none, err
	}
	c, err := f.openCluster()
	if err != nil {
		return none, err
	}
	defer c.Close()
	result, err := call(c)
	if errors.Is(err, inspect.ErrOnlyBrokers) && f.onlyBrokers() && f.found == nil {
		if err = f.needQuorum(context.Background()); err == nil {
			return readCluster(f, call)
		}
	}
	f.clusterID = cmp.Or(c.ClusterID(), f.clusterID)
	printWarnings(f.stderr, result.Warnings)
	return result.Value, err
}

func printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

// withAdmin calls do with a Kafka admin client, within --timeout.
func (f *finder) withAdmin(cmd *cobra.Command, do func(context.Context, *inspect.Admin) error) error {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	_, err := readCluster(f, func(c *inspect.Cluster) (inspect.Result[any], error) {
		warnings, err := c.WithAdmin(ctx, do)
		return inspect.Result[any]{Warnings: warnings}, err
	})
	return err
}
