package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
)

// dataDefault returns the default of --data.
func dataDefault() string {
	if dir := os.Getenv("SKIFF_DATA"); dir != "" {
		return dir
	}
	return "skiff-data"
}

// inContainerImage reports whether this process runs in Skiff's container image, which sets the variable.
func inContainerImage() bool { return os.Getenv("SKIFF_CONTAINER") != "" }

// containerAddresses returns the addresses of the quorum that this container belongs to.
func containerAddresses() (addresses, error) {
	c, err := config.LoadRunningContainer("/", os.Environ())
	if err != nil {
		return addresses{}, err
	}
	return addresses{controllers: c.Nodes()[0].BootstrapServers}, nil
}

// errNoCluster is returned when no flag, variable or default directory identifies a cluster.
var errNoCluster = exit.Usage("pass --controllers (or set SKIFF_CONTROLLERS), --bootstrap-server, --data (or set SKIFF_DATA), --config or --profile", "no cluster was specified, and %s contains no local cluster", dataDefault())

// addresses holds the endpoints of a cluster. Either list may be empty.
type addresses struct {
	brokers, controllers []string
	tlsBrokers           []string // the SSL listeners of a secure local cluster
	local                bool     // the addresses are from the directory of `skiff up`
}

// find returns the addresses of the cluster.
func (s *Session) find() (addresses, error) {
	if err := s.checkProfile(); err != nil {
		return addresses{}, err
	}
	if len(s.bootstrap) > 0 || len(s.controllers) > 0 {
		return addresses{brokers: s.bootstrap, controllers: slices.Concat(s.controllers, s.found)}, nil
	}
	if s.config != "" {
		return s.fromConfig()
	}
	if controllers := os.Getenv("SKIFF_CONTROLLERS"); controllers != "" && !s.dataFlag() {
		return addresses{controllers: strings.Split(strings.ReplaceAll(controllers, " ", ""), ",")}, nil
	}
	state, err := localcluster.ReadState(s.data)
	if err == nil {
		return addresses{brokers: state.Addresses(localcluster.Broker), controllers: state.Addresses(localcluster.Quorum), tlsBrokers: state.TLSAddresses(), local: true}, nil
	}
	if errors.Is(err, os.ErrNotExist) && !s.dataFlag() && os.Getenv("SKIFF_DATA") == "" {
		if inContainerImage() {
			return containerAddresses()
		}
		return addresses{}, errNoCluster
	}
	if errors.Is(err, os.ErrNotExist) {
		return addresses{}, exit.Usage("start one with `skiff up --data DIRECTORY`, or pass another directory", "there is no cluster in %s", s.data)
	}
	return addresses{}, err
}

// checkRunning fails for a local cluster that is stopped. Another cluster may be using its ports.
func (s *Session) checkRunning() error {
	if found, err := s.find(); err != nil || !found.local || !localcluster.IsStopped(s.data) {
		return nil // the caller reports the error of find
	}
	return exit.Failed(fmt.Sprintf("start it with `skiff up --data %s`, or name another cluster with --data, SKIFF_DATA or --profile", s.data),
		"the cluster in %s is not running", s.data)
}

// knownControllers returns the quorum's addresses, or nil if no cluster can be found.
func (s *Session) knownControllers() []string {
	found, err := s.find()
	if err != nil {
		return nil // the addresses are optional for the caller
	}
	return found.controllers
}

// fromConfig reads the quorum's addresses from a node's configuration file. It tries both roles.
func (s *Session) fromConfig() (addresses, error) {
	var first error
	for _, role := range []config.Role{config.RoleBroker, config.RoleQuorum} {
		values, err := config.Load(role, config.Input{File: s.config, FileGiven: true, Env: os.Environ()})
		if err != nil {
			first = errors.Join(first, err)
			continue
		}
		if servers := values.BootstrapServers(); len(servers) > 0 {
			return addresses{controllers: servers}, nil
		}
		return addresses{}, exit.Usage("add it, or use --controllers", "%s has no controller.quorum.bootstrap.servers", s.config)
	}
	return addresses{}, first
}

// onlyBrokers reports whether the user passed --bootstrap-server without the quorum's addresses.
func (s *Session) onlyBrokers() bool { return len(s.bootstrap) > 0 && len(s.controllers) == 0 }

// clusterFlags returns the flags that name the session's cluster, as shell words. It returns nil for the cluster that
// a command finds by itself: that of `skiff up`, or of the container.
func (s *Session) clusterFlags() (flags []string) {
	add := func(name, value string) {
		if value != "" {
			flags = append(flags, "--"+name, advice.ShellQuote(value))
		}
	}
	switch fromEnv := os.Getenv("SKIFF_CONTROLLERS"); {
	case s.profile != "":
		add("profile", s.profile)
	case len(s.bootstrap)+len(s.controllers) > 0:
		add("bootstrap-server", strings.Join(s.bootstrap, ","))
		add("controllers", strings.Join(s.controllers, ","))
		add("command-config", fullPath(s.commandConfig))
	case s.config != "":
		add("config", fullPath(s.config))
		add("command-config", fullPath(s.commandConfig))
	case fromEnv != "" && !s.dataFlag():
		add("controllers", fromEnv)
		add("command-config", fullPath(s.commandConfig))
	case s.data != dataDefault():
		add("data", fullPath(s.data))
	}
	return flags
}

// fullPath returns a path that works in every directory, if there is one.
func fullPath(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

// clusterName returns a name that is easier to recognise than the cluster id, or "".
func (s *Session) clusterName() string {
	if found, err := s.find(); err == nil && found.local {
		return cmp.Or(s.profile, "local")
	}
	return s.profile
}
