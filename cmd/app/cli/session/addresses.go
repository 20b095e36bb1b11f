package session

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
)

// DataDefault returns the default of --data.
func DataDefault() string {
	if dir := os.Getenv("SKIFF_DATA"); dir != "" {
		return dir
	}
	return "skiff-data"
}

// InContainerImage reports whether this process runs in Skiff's container image, which sets the variable.
func InContainerImage() bool { return os.Getenv("SKIFF_CONTAINER") != "" }

// containerAddresses returns the addresses of the quorum that this container belongs to.
func containerAddresses() (Addresses, error) {
	c, err := env.LoadRunning("/", os.Environ())
	if err != nil {
		return Addresses{}, err
	}
	return Addresses{Controllers: c.Nodes()[0].BootstrapServers}, nil
}

// errNoCluster is returned when no flag, variable or default directory identifies a cluster.
var errNoCluster = exit.Usage("pass --controllers (or set SKIFF_CONTROLLERS), --bootstrap-server, --data (or set SKIFF_DATA), --config or --profile",
	"no cluster was specified, and %s contains no local cluster", DataDefault())

// Addresses holds the endpoints of a cluster. Either list may be empty.
type Addresses struct {
	Brokers, Controllers []string
	tlsBrokers           []string // the SSL listeners of a secure local cluster
	local                bool     // the addresses are from the directory of `skiff up`
}

// Find returns the addresses of the cluster.
func (s *Session) Find() (Addresses, error) {
	if err := s.CheckProfile(); err != nil {
		return Addresses{}, err
	}
	if len(s.Bootstrap) > 0 || len(s.Controllers) > 0 {
		return Addresses{Brokers: s.Bootstrap, Controllers: slices.Concat(s.Controllers, s.Found)}, nil
	}
	if s.Config != "" {
		return s.fromConfig()
	}
	if controllers := os.Getenv("SKIFF_CONTROLLERS"); controllers != "" && !s.DataGiven() {
		return Addresses{Controllers: strings.Split(strings.ReplaceAll(controllers, " ", ""), ",")}, nil
	}
	state, err := localcluster.ReadState(s.Data)
	if err == nil {
		return Addresses{Brokers: state.Addresses(localcluster.Broker), Controllers: state.Addresses(localcluster.Quorum), tlsBrokers: state.TLSAddresses(), local: true}, nil
	}
	if errors.Is(err, os.ErrNotExist) && !s.DataGiven() && os.Getenv("SKIFF_DATA") == "" {
		if InContainerImage() {
			return containerAddresses()
		}
		return Addresses{}, errNoCluster
	}
	if errors.Is(err, os.ErrNotExist) {
		return Addresses{}, exit.Usage("start one with `skiff up --data DIRECTORY`, or pass another directory",
			"there is no cluster in %s", s.Data)
	}
	return Addresses{}, err
}

// CheckRunning fails for a local cluster that is stopped. Another cluster may be using its ports.
func (s *Session) CheckRunning() error {
	if found, err := s.Find(); err != nil || !found.local || !localcluster.IsStopped(s.Data) {
		return nil // the caller reports the error of find
	}
	return exit.Failed(fmt.Sprintf("start it with `skiff up --data %s`, or name another cluster with --data, SKIFF_DATA or --profile", s.Data),
		"the cluster in %s is not running", s.Data)
}

// KnownControllers returns the quorum's addresses, or nil if no cluster can be found.
func (s *Session) KnownControllers() []string {
	found, err := s.Find()
	if err != nil {
		return nil // the addresses are optional for the caller
	}
	return found.Controllers
}

// fromConfig reads the quorum's addresses from a node's configuration file. It tries both roles.
func (s *Session) fromConfig() (Addresses, error) {
	var first error
	for _, role := range []config.Role{config.RoleBroker, config.RoleQuorum} {
		values, err := config.Load(role, config.Input{File: s.Config, FileGiven: true, Env: os.Environ()})
		if err != nil {
			first = errors.Join(first, err)
			continue
		}
		if servers := values.BootstrapServers(); len(servers) > 0 {
			return Addresses{Controllers: servers}, nil
		}
		return Addresses{}, exit.Usage("add it, or use --controllers", "%s has no controller.quorum.bootstrap.servers",
			s.Config)
	}
	return Addresses{}, first
}

// OnlyBrokers reports whether the user passed --bootstrap-server without the quorum's addresses.
func (s *Session) OnlyBrokers() bool { return len(s.Bootstrap) > 0 && len(s.Controllers) == 0 }

// ClusterFlags returns the flags that name the session's cluster, as shell words. It returns nil for the cluster that
// a command finds by itself: that of `skiff up`, or of the container.
func (s *Session) ClusterFlags() (flags []string) {
	add := func(name, value string) {
		if value != "" {
			flags = append(flags, "--"+name, advice.ShellQuote(value))
		}
	}
	switch fromEnv := os.Getenv("SKIFF_CONTROLLERS"); {
	case s.profile != "":
		add("profile", s.profile)
	case len(s.Bootstrap)+len(s.Controllers) > 0:
		add("bootstrap-server", strings.Join(s.Bootstrap, ","))
		add("controllers", strings.Join(s.Controllers, ","))
		add("command-config", fullPath(s.CommandConfig))
	case s.Config != "":
		add("config", fullPath(s.Config))
		add("command-config", fullPath(s.CommandConfig))
	case fromEnv != "" && !s.DataGiven():
		add("controllers", fromEnv)
		add("command-config", fullPath(s.CommandConfig))
	case s.Data != DataDefault():
		add("data", fullPath(s.Data))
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

// ClusterName returns a name that is easier to recognise than the cluster id, or "".
func (s *Session) ClusterName() string {
	if found, err := s.Find(); err == nil && found.local {
		return cmp.Or(s.profile, "local")
	}
	return s.profile
}
