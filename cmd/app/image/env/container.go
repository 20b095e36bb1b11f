// Package env turns the environment of a container into the configuration of its nodes. It reads the variables and
// files that the images of Apache, Confluent and Bitnami accept. Package config then validates the result.
package env

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// InitScriptVariable is set in the environment of a script of [Container.InitScripts].
// Such a script may start a server itself.
const InitScriptVariable = "IN_SKIFF_INIT_SCRIPT"

// Container is the configuration of the container image: a quorum node, a broker, or both.
type Container struct {
	// Quorum and Broker are nil if process.roles does not include the role.
	Quorum *config.Quorum
	Broker *config.Broker
	// Voters maps node ids to addresses. It is empty if the configuration names only bootstrap servers.
	Voters map[int32]string
	// ClusterID is the required cluster id. If it is empty, a new cluster gets a random one.
	ClusterID string
	// Users are created at startup, unless they exist.
	Users []ScramUser
	// UsersFile, if set, has the passwords of some of the Users. It must be removed when they exist.
	UsersFile string
	// InitScripts must run before the nodes start. They can change the configuration.
	InitScripts []string
	// Warnings are logged once at startup.
	Warnings []string
}

// Nodes returns the configuration of each process, the quorum node first.
func (c *Container) Nodes() []config.Node {
	var nodes []config.Node
	if c.Quorum != nil {
		nodes = append(nodes, c.Quorum.Node)
	}
	if c.Broker != nil {
		nodes = append(nodes, c.Broker.Node)
	}
	return nodes
}

// loader merges the sources of a container into one setting per key.
type loader struct {
	root     string
	environ  environment
	mounts   []string // mount points
	roles    config.Role
	settings map[string]config.Setting
	result   Container
}

// Load reads the variables and files that the images of Apache, Confluent and Bitnami accept, and fills in defaults for
// a single node (docs/internals/design/tools.md#image). It looks for mounted files and volumes below root, which is "/"
// except in tests. The error is an [*exit.Error].
func Load(root string, environ []string) (*Container, error) {
	l := &loader{root: root, environ: environ, settings: make(map[string]config.Setting)}
	err := untilError(
		l.readMounts, l.readMountedFile, l.readVariables, l.resolvePlaceholders,
		l.resolveZooKeeper, l.resolveRoles, l.resolveClusterID,
		l.resolveDirectories, l.applyFormat, l.resolveAddresses,
		l.resolveInitScripts, l.resolveCertificates, l.resolveQuorumPort,
		l.resolveSASL, l.adaptValues, l.dropUnknown, l.loadRoles,
	)
	if err != nil {
		return nil, err
	}
	return &l.result, nil
}

// untilError runs the steps in order, and stops at the first that fails.
func untilError(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// LoadRunning is Load for a health check or another command inside a container. It uses the variables of the
// running `skiff container`, because a start command may have set more than the engine did.
// Without that process it uses environ.
func LoadRunning(root string, environ []string) (*Container, error) {
	for _, process := range ownProcesses(root, supervisorCommand) {
		if variables, err := os.ReadFile(filepath.Join(process, "environ")); err == nil {
			return Load(root, strings.Split(string(variables), "\x00"))
		}
	}
	return Load(root, environ)
}

// ExpectsNode reports whether a container runs a node or is about to start one. Compose files also use a Kafka image
// for containers that only run clients.
func ExpectsNode(root string, environ []string) bool {
	return environment(environ).hasRoleVariable() || len(ownProcesses(root, startCommand)) > 0
}

// These match command lines in /proc. startCommand also matches the text of a shell command.
var (
	supervisorCommand = regexp.MustCompile(`skiff\x00container\x00`)
	startCommand      = regexp.MustCompile(
		`skiff[\x00 ](container|brokerd|quorumd)|/docker/(run|launch)|kafka/run\.sh|kafka-server-start`)
)

// ownProcesses returns the directories in /proc of the container's processes with a matching command line.
func ownProcesses(root string, command *regexp.Regexp) []string {
	own, _ := os.Stat(root)                                           // nil equals no other root
	processes, _ := filepath.Glob(filepath.Join(root, "proc/[0-9]*")) // the pattern is valid
	return slices.DeleteFunc(processes, func(process string) bool {
		line, err := os.ReadFile(filepath.Join(process, "cmdline"))
		// Containers can share their processes, so the root directory must be the same too, if this user may see it.
		theirs, hidden := os.Stat(filepath.Join(process, "root"))
		return err != nil || !command.Match(line) || hidden == nil && !os.SameFile(own, theirs)
	})
}

// put overrides earlier settings of the same key.
func (l *loader) put(s config.Setting) {
	if key, ok := config.KeyNamed(s.Key); ok {
		s.Key = key.Name
		delete(l.settings, key.Name+config.SecretFileSuffix)
	}
	if strings.HasPrefix(s.Key, config.ListenerPrefix) {
		s.Key = config.FoldKey(s.Key)
	}
	l.settings[s.Key] = s
}

// take removes a setting that only the container applies, and returns its value.
func (l *loader) take(key string) string {
	defer delete(l.settings, key)
	return l.value(key)
}

// environment has the variables of a process, in the format of os.Environ.
type environment []string

// lookup returns the value of a variable as it is.
func (e environment) lookup(name string) (value string, ok bool) {
	for _, entry := range e {
		if value, ok = strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}

// forBitnami reports whether the variables were written for Bitnami's image.
func (e environment) forBitnami() bool {
	return slices.ContainsFunc(e, func(entry string) bool {
		return strings.HasPrefix(entry, "KAFKA_CFG_") || strings.HasPrefix(entry, "ALLOW_PLAINTEXT_LISTENER=")
	})
}

func (l *loader) value(key string) string { return l.settings[key].Value }

// set changes the value of a key but keeps its source, so that errors still name the user's variable.
func (l *loader) set(key, value string) {
	s, ok := l.settings[key]
	if !ok {
		s = config.Setting{Key: key, Source: config.Source{Kind: config.SourceImage}}
	}
	s.Value = value
	l.settings[key] = s
}

func (l *loader) setDefault(key, value string) {
	if l.value(key) == "" {
		l.set(key, value)
	}
}

func (l *loader) warn(warning string) {
	if !slices.Contains(l.result.Warnings, warning) {
		l.result.Warnings = append(l.result.Warnings, warning)
	}
}

func (l *loader) invalid(key, reason, fix string) error {
	return exit.Usage(fix, "configuration: %s = %q (%s): %s", key, l.value(key), l.settings[key].Source, reason)
}

func (l *loader) resolveRoles() error {
	l.setDefault("node.id", "1")
	l.setDefault("process.roles", "broker,controller")
	for _, name := range config.SplitList(l.value("process.roles")) {
		switch name {
		case "broker":
			l.roles |= config.RoleBroker
		case "controller":
			l.roles |= config.RoleQuorum
		default:
			return l.invalid("process.roles", "unknown role "+name, "use broker, controller or broker,controller")
		}
	}
	if l.roles == 0 {
		return l.invalid("process.roles", "the list is empty", "use broker, controller or broker,controller")
	}
	if l.roles == config.RoleBoth && l.value("admin.listeners") != "" &&
		len(config.SplitList(l.value("admin.listeners"))) != 2 {
		return l.invalid("admin.listeners", "two roles need two addresses",
			"list the quorum node's address, then the broker's, for example :9644,:9645")
	}
	return nil
}

// resolveClusterID accepts any text, as Kafka does. Skiff's ids have 16 bytes, so other texts are hashed. The last
// character of an id may have unused bits set, as in Bitnami's example abcdefghijklmnopqrstuv.
func (l *loader) resolveClusterID() error {
	id := l.take("cluster.id")
	if id == "" {
		return nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(id)
	if err != nil || len(raw) != 16 {
		sum := sha256.Sum256([]byte(id))
		raw = sum[:16]
	}
	if l.result.ClusterID = base64.RawURLEncoding.EncodeToString(raw); l.result.ClusterID != id {
		l.warn(fmt.Sprintf("clients see the cluster id %s as %s, because Skiff stores an id as 16 bytes",
			id, l.result.ClusterID))
	}
	return nil
}

func (l *loader) loadRoles() (err error) {
	if l.roles&config.RoleBroker != 0 {
		if l.result.Broker, err = config.LoadBroker(l.input(config.RoleBroker)); err != nil {
			return err
		}
	}
	if l.roles&config.RoleQuorum != 0 {
		if l.result.Quorum, err = config.LoadQuorum(l.input(config.RoleQuorum)); err != nil {
			return err
		}
		// Compose files for Kafka's images must work unchanged, so the node starts with a warning instead of an error.
		if q := l.result.Quorum; q.PlaintextByDefault && q.Exposed() {
			l.set("controller.tls", "off")
			return l.loadRoles()
		}
	}
	for _, node := range l.result.Nodes() {
		if len(node.AdminListeners) == 0 {
			return l.invalid("admin.listeners", "the health check needs an admin port", "remove the setting")
		}
		for _, warning := range node.Values.Warnings() {
			l.warn(warning)
		}
	}
	return nil
}

// input returns the settings of one of the container's processes.
func (l *loader) input(role config.Role) config.Input {
	var in config.Input
	if l.roles == config.RoleBoth {
		in.Env = []string{config.CombinedVariable + "=1"}
	}
	for _, name := range slices.Sorted(maps.Keys(l.settings)) {
		s := l.settings[name]
		key, ok := config.LookupKey(strings.TrimSuffix(name, config.SecretFileSuffix))
		if ok && l.roles == config.RoleBoth && !key.UsedBy(role) {
			continue // used by the other process
		}
		switch name {
		case "process.roles":
			s.Value = role.KafkaRole()
		case "log.dirs", "metadata.log.dir", "cordoned.log.dirs":
			s.Value = roleDirectories(s.Value, role)
		case "admin.listeners":
			if both := config.SplitList(s.Value); l.roles == config.RoleBoth && len(both) == 2 {
				s.Value = map[config.Role]string{config.RoleQuorum: both[0], config.RoleBroker: both[1]}[role]
			}
		}
		in.Flags = append(in.Flags, s)
	}
	return in
}
