// Package profile stores the names that a user gives to clusters. A profile holds addresses and the path of a client
// file, and never a secret. Every error is an [*exit.Error].
package profile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// FileVariable names the variable that replaces the default path of the file.
	FileVariable = "SKIFF_PROFILE_FILE"
	// version is the only format of the file so far.
	version = 1
	// fileBytesMax is enough for thousands of profiles.
	fileBytesMax = 1 << 20
	// lockTimeout bounds the wait for another command that changes the file, and lockPoll is the time between attempts.
	lockTimeout, lockPoll = 10 * time.Second, 10 * time.Millisecond
)

// validName allows what is safe in a shell and cannot be taken for a flag.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,39}$`)

// Profile says how to reach one cluster.
type Profile struct {
	Controllers      []string `yaml:"controllers,omitempty" json:"controllers"`
	BootstrapServers []string `yaml:"bootstrap_servers,omitempty" json:"bootstrap_servers"`
	// CommandConfig is the absolute path of the client file, or empty for a cluster without TLS and SASL.
	CommandConfig string `yaml:"command_config,omitempty" json:"command_config"`
}

// Check returns an error if the profile cannot be stored under the name.
func (p Profile) Check(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf(
			"invalid profile name %q: want up to 40 letters, digits, '.', '_' or '-', and a letter or digit first", name)
	}
	addresses := slices.Concat(p.Controllers, p.BootstrapServers)
	if len(addresses) == 0 {
		return fmt.Errorf("profile %s has no addresses", name)
	}
	for _, address := range addresses {
		host, port, err := net.SplitHostPort(address)
		n, _ := strconv.ParseUint(port, 10, 32)
		if err != nil || n == 0 || n > 65535 || host == "" || strings.ContainsAny(host, "@/ ") {
			return fmt.Errorf("profile %s has the address %q, want host:port", name, address)
		}
	}
	if p.CommandConfig != "" && !filepath.IsAbs(p.CommandConfig) {
		return fmt.Errorf("profile %s has the client file %q, want an absolute path", name, p.CommandConfig)
	}
	return nil
}

// File is the content of the file with all profiles of a user.
type File struct {
	Version int `yaml:"version"`
	// Current is the profile that commands use by default. Invariant: it is empty or a key of Profiles.
	Current  string             `yaml:"current,omitempty"`
	Profiles map[string]Profile `yaml:"profiles"`
}

// Names returns the names of all profiles, sorted.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.Profiles)) }

// Get returns the profile with the name.
func (f *File) Get(name string) (Profile, error) {
	p, ok := f.Profiles[name]
	if !ok {
		return p, exit.Usage("create it with `skiff profile create NAME --controllers HOST:PORT`",
			"there is no profile %q; the profiles are: %s", name, cmp.Or(strings.Join(f.Names(), ", "), "none"))
	}
	return p, nil
}

// Path returns the path of the file. It is empty if the user has no home directory.
func Path() string {
	if path := os.Getenv(FileVariable); path != "" {
		return path
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "skiff", "profiles.yaml")
}

// Read returns the profiles in a file. A missing file has none.
func Read(path string) (*File, error) {
	data, err := disk.ReadFile(path, fileBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return parse(nil)
	}
	if err != nil {
		return nil, exit.Usage("repair the file, or name another one with "+FileVariable, "cannot read the profiles: %v", err)
	}
	// Another user could change an address, and so receive the password of the client file.
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o022 != 0 {
		return nil, exit.Usage("check its addresses, then run: chmod 600 "+path,
			"other users can change the profiles in %s (mode %04o)", path, info.Mode().Perm())
	}
	f, err := parse(data)
	if err != nil {
		return nil, exit.Usage("correct the file, or delete it and run `skiff profile create` again",
			"the profiles in %s are invalid: %s", path, strings.Join(strings.Fields(err.Error()), " "))
	}
	return f, nil
}

func parse(data []byte) (*File, error) {
	f := &File{Version: version}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	decoder.KnownFields(true)
	err := decoder.Decode(f)
	if f.Version != version { // before err, because a newer version has unknown fields
		return nil, fmt.Errorf("the file has version %d, and this build reads only version %d", f.Version, version)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if f.Profiles == nil {
		f.Profiles = map[string]Profile{}
	}
	for _, name := range f.Names() {
		if err := f.Profiles[name].Check(name); err != nil {
			return nil, err
		}
	}
	if _, ok := f.Profiles[f.Current]; !ok && f.Current != "" {
		return nil, fmt.Errorf("the current profile %q does not exist", f.Current)
	}
	return f, nil
}

// Update applies change to the file and replaces it atomically.
// It writes nothing if the file is invalid or change fails.
func Update(ctx context.Context, path string, change func(*File) error) error {
	if path == "" {
		return exit.Usage("set HOME or "+FileVariable, "there is no directory for the profiles")
	}
	path, err := output.Target(path) // the file may be a link into a repository of dotfiles
	if err != nil {
		return err
	}
	lock, err := lockFile(ctx, path)
	if err != nil {
		return writeError(path, err)
	}
	defer lock.Close()
	f, err := Read(path)
	if err != nil {
		return err
	}
	if err := change(f); err != nil {
		return err
	}
	data, err := yaml.Marshal(f)
	if err == nil && len(data) > fileBytesMax {
		err = disk.ErrTooLarge
	}
	if err == nil {
		err = disk.WriteFileAtomic(path, data, 0o600)
	}
	return writeError(path, err)
}

// lockFile keeps two commands from overwriting each other's change. Readers need no lock.
func lockFile(ctx context.Context, path string) (*os.File, error) {
	if err := disk.MkdirAll(filepath.Dir(path)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for {
		if lock, err := disk.Lock(path + ".lock"); !errors.Is(err, disk.ErrLocked) || !sleep.For(ctx, lockPoll) {
			return lock, err
		}
	}
}

func writeError(path string, err error) error {
	if err == nil {
		return nil
	}
	return exit.Failed("correct the cause, or name another file with "+FileVariable, "cannot write %s: %v", path, err)
}
