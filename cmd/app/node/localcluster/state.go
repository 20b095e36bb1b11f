package localcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// stateVersion is the format version of up.json.
const stateVersion = 1

// State is the content of up.json. It lets a later `up` restart the same cluster.
type State struct {
	// Version of the file.
	Version int `json:"version"`
	// Base is the value of --port; 0 means that free ports were picked.
	Base int `json:"base"`
	// Initialised is true once the quorum has been initialised.
	Initialised bool `json:"initialised"`
	// Secure is true if the cluster uses TLS, SASL and ACLs.
	Secure bool `json:"secure,omitempty"`
	// Racks are assigned to the brokers round-robin.
	Racks []string `json:"racks,omitempty"`
	// Network is the number of the cluster's network, if its nodes have namespaces of their own.
	Network *int `json:"network,omitempty"`
	// Nodes in the order in which they are started.
	Nodes []Spec `json:"nodes"`
}

// ReadState reads the state of the cluster in a directory. The error wraps os.ErrNotExist if the directory has no
// cluster.
func ReadState(data string) (State, error) {
	state, ok, err := readState(layout{dir: data}.state())
	if err == nil && !ok {
		err = fmt.Errorf("%s: %w", layout{dir: data}.state(), fs.ErrNotExist)
	}
	return state, err
}

// Addresses are host:port of the nodes of a role.
func (s State) Addresses(role string) []string { return addresses(ofRole(s.Nodes, role)) }

// readState reads up.json; ok is false if the file does not exist.
func readState(path string) (state State, ok bool, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return State{}, false, nil
	}
	if err != nil {
		return State{}, false, exit.Failed("", "%v", err)
	}
	if err := json.Unmarshal(data, &state); err != nil {
		return State{}, false, exit.Failed("move the directory away, or restore the file", "%s: %v", path, err)
	}
	if state.Version != stateVersion {
		return State{}, false, &exit.Error{
			Code: exit.CodeRefused, Cause: fmt.Sprintf("%s has version %d, this binary supports version %d",
				path, state.Version, stateVersion),
			Fix: "use the version that wrote it, or another --data",
		}
	}
	return state, true, nil
}

func (s State) write(path string) error {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return exit.Failed("", "%s: %v", path, err)
	}
	return writeFile(path, append(data, '\n'))
}

// writeFile replaces a file atomically, so that readers never see a partial file.
func writeFile(path string, data []byte) error {
	if err := disk.WriteFileAtomic(path, data, 0o600); err != nil {
		return exit.Failed("choose a writable directory", "write %s: %v", path, err)
	}
	return nil
}

// plan returns the state of a new cluster, or applies the options to an existing one.
func (o Options) plan(old State, exists bool) (State, error) {
	if exists {
		return o.extend(old)
	}
	controllers, brokers, base := o.Controllers, o.Brokers, o.Port
	if controllers == Unset {
		controllers = 3
	}
	if brokers == Unset {
		brokers = 3
	}
	if base == Unset {
		base = 9092
	}
	if err := checkSizes(controllers, brokers, base); err != nil {
		return State{}, err
	}
	if err := checkRacks(o.Racks); err != nil {
		return State{}, err
	}
	state := State{Version: stateVersion, Base: base, Secure: o.Secure, Racks: o.Racks, Nodes: specs(controllers,
		brokers, base, o.Racks)}
	return state, state.assignPorts(state.Nodes)
}

func checkSizes(controllers, brokers, base int) error {
	switch {
	case controllers < 1 || controllers > controllersMax:
		return exit.Usage("most clusters need 3", "--controllers %d: want 1 to %d", controllers, controllersMax)
	case brokers < 0 || brokers > brokersMax:
		return exit.Usage("", "--brokers %d: want 0 to %d", brokers, brokersMax)
	case base != 0 && (base < 1024 || base+adminBroker+portStep*max(controllers, brokers) > 65_535):
		return exit.Usage("0 picks free ports", "--port %d: the cluster needs ports from 1024 to 65535", base)
	}
	return nil
}

// checkRacks checks that rack names are unique and can be written to a configuration file.
func checkRacks(racks []string) error {
	for i, rack := range racks {
		switch {
		case rack == "" || strings.TrimSpace(rack) != rack || strings.ContainsFunc(rack, unicode.IsControl):
			return exit.Usage("write --racks a,b,c", "--racks: invalid rack name %q", rack)
		case slices.Contains(racks[:i], rack):
			return exit.Usage("list each rack once; racks are assigned round-robin", "--racks: %q is listed twice", rack)
		}
	}
	return nil
}

// extend applies the options to an existing cluster. The only change allowed is adding brokers.
func (o Options) extend(old State) (State, error) {
	controllers, brokers := len(ofRole(old.Nodes, Quorum)), len(ofRole(old.Nodes, Broker))
	fix := "omit the flag to start the existing cluster, or choose another --data"
	switch {
	case o.Controllers != Unset && o.Controllers != controllers:
		return State{}, exit.Usage(fix, "--controllers %d: the cluster in %s has %d", o.Controllers, o.Data, controllers)
	case o.Brokers != Unset && o.Brokers < brokers:
		return State{}, exit.Usage(fix, "--brokers %d: the cluster in %s has %d already", o.Brokers, o.Data, brokers)
	case o.Port != Unset && o.Port != old.Base:
		return State{}, exit.Usage(fix, "--port %d: the cluster in %s was created with --port %d", o.Port, o.Data, old.Base)
	case len(o.Racks) > 0 && !slices.Equal(o.Racks, old.Racks):
		return State{}, exit.Usage(fix, "--racks %s: the cluster in %s has %s",
			strings.Join(o.Racks, ","), o.Data, formatRacks(old.Racks))
	case o.Secure && !old.Secure:
		return State{}, exit.Usage(fix, "--secure: the cluster in %s was created without it", o.Data)
	case o.Namespaces && old.Network == nil:
		return State{}, exit.Usage(fix, "--network-namespaces: the cluster in %s was created without namespaces", o.Data)
	case o.Brokers == Unset || o.Brokers == brokers:
		return old, nil
	}
	if err := checkSizes(controllers, o.Brokers, old.Base); err != nil {
		return State{}, err
	}
	added := brokerSpecs(brokers, o.Brokers, old.Base, old.Racks)
	if err := old.assignPorts(added); err != nil {
		return State{}, err
	}
	old.Nodes = slices.Concat(old.Nodes, added)
	return old, nil
}

func formatRacks(racks []string) string {
	if len(racks) == 0 {
		return "none"
	}
	return strings.Join(racks, ",")
}
