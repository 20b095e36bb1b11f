package config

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

	"github.com/skiffmq/skiff/internal/exit"
)

// CombinedVariable is set in the environment of the processes of a container that runs both roles.
const CombinedVariable = "SKIFF_COMBINED"

// InitScriptVariable is set in the environment of a script of [Container.InitScripts]. Such a script may start a server itself.
const InitScriptVariable = "IN_SKIFF_INIT_SCRIPT"

// Container is the configuration of the container image: a quorum node, a broker, or both.
type Container struct {
	// Quorum and Broker are nil if process.roles does not include the role.
	Quorum *Quorum
	Broker *Broker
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
func (c *Container) Nodes() []Node {
	var nodes []Node
	if c.Quorum != nil {
		nodes = append(nodes, c.Quorum.Node)
	}
	if c.Broker != nil {
		nodes = append(nodes, c.Broker.Node)
	}
	return nodes
}

// containerLoader merges the sources of a container into one setting per key.
type containerLoader struct {
	root     string
	environ  environment
	mounts   []string // mount points
	roles    Role
	settings map[string]Setting
	result   Container
}

// LoadContainer reads the variables and files that the images of Apache, Confluent and Bitnami accept, and fills in defaults for a
// single node (docs/internals/design/tools.md#image). It looks for mounted files and volumes below root, which is "/"
// except in tests. The error is an [*exit.Error].
func LoadContainer(root string, environ []string) (*Container, error) {
	l := &containerLoader{root: root, environ: environ, settings: make(map[string]Setting)}
	err := untilError(
		l.readMounts, l.readMountedFile, l.readVariables, l.resolvePlaceholders, l.resolveZooKeeper, l.resolveRoles, l.resolveClusterID,
		l.resolveDirectories, l.applyFormat, l.resolveAddresses, l.resolveInitScripts, l.resolveCertificates, l.resolveQuorumPort,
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

// LoadRunningContainer is LoadContainer for a health check or another command inside a container. It uses the variables of the
// running `skiff container`, because a start command may have set more than the engine did. Without that process it uses environ.
func LoadRunningContainer(root string, environ []string) (*Container, error) {
	for _, process := range ownProcesses(root, supervisorCommand) {
		if variables, err := os.ReadFile(filepath.Join(process, "environ")); err == nil {
			return LoadContainer(root, strings.Split(string(variables), "\x00"))
		}
	}
	return LoadContainer(root, environ)
}

// ExpectsNode reports whether a container runs a node or is about to start one. Compose files also use a Kafka image for
// containers that only run clients.
func ExpectsNode(root string, environ []string) bool {
	return environment(environ).hasRoleVariable() || len(ownProcesses(root, startCommand)) > 0
}

// These match command lines in /proc. startCommand also matches the text of a shell command.
var (
	supervisorCommand = regexp.MustCompile(`skiff\x00container\x00`)
	startCommand      = regexp.MustCompile(`skiff[\x00 ](container|brokerd|quorumd)|/docker/(run|launch)|kafka/run\.sh|kafka-server-start`)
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
func (l *containerLoader) put(s Setting) {
	if key, ok := KeyNamed(s.Key); ok {
		s.Key = key.Name
		delete(l.settings, key.Name+secretFileSuffix)
	}
	if strings.HasPrefix(s.Key, listenerPrefix) {
		s.Key = foldKey(s.Key)
	}
	l.settings[s.Key] = s
}

// take removes a setting that only the container applies, and returns its value.
func (l *containerLoader) take(key string) string {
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

func (l *containerLoader) value(key string) string { return l.settings[key].Value }

// set changes the value of a key but keeps its source, so that errors still name the user's variable.
func (l *containerLoader) set(key, value string) {
	s, ok := l.settings[key]
	if !ok {
		s = Setting{Key: key, Source: Source{Kind: SourceImage}}
	}
	s.Value = value
	l.settings[key] = s
}

func (l *containerLoader) setDefault(key, value string) {
	if l.value(key) == "" {
		l.set(key, value)
	}
}

func (l *containerLoader) warn(warning string) {
	if !slices.Contains(l.result.Warnings, warning) {
		l.result.Warnings = append(l.result.Warnings, warning)
	}
}

func (l *containerLoader) invalid(key, reason, fix string) error {
	return exit.Usage(fix, "configuration: %s = %q (%s): %s", key, l.value(key), l.settings[key].Source, reason)
}

func (l *containerLoader) resolveRoles() error {
	l.setDefault("node.id", "1")
	l.setDefault("process.roles", "broker,controller")
	for _, name := range splitList(l.value("process.roles")) {
		switch name {
		case "broker":
			l.roles |= RoleBroker
		case "controller":
			l.roles |= RoleQuorum
		default:
			return l.invalid("process.roles", "unknown role "+name, "use broker, controller or broker,controller")
		}
	}
	if l.roles == 0 {
		return l.invalid("process.roles", "the list is empty", "use broker, controller or broker,controller")
	}
	if l.roles == roleBoth && l.value("admin.listeners") != "" && len(splitList(l.value("admin.listeners"))) != 2 {
		return l.invalid("admin.listeners", "two roles need two addresses", "list the quorum node's address, then the broker's, for example :9644,:9645")
	}
	return nil
}

// resolveClusterID accepts any text, as Kafka does. Skiff's ids have 16 bytes, so other texts are hashed. The last character of
// an id may have unused bits set, as in Bitnami's example abcdefghijklmnopqrstuv.
func (l *containerLoader) resolveClusterID() error {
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
		l.warn(fmt.Sprintf("clients see the cluster id %s as %s, because Skiff stores an id as 16 bytes", id, l.result.ClusterID))
	}
	return nil
}

func (l *containerLoader) loadRoles() (err error) {
	if l.roles&RoleBroker != 0 {
		if l.result.Broker, err = LoadBroker(l.input(RoleBroker)); err != nil {
			return err
		}
	}
	if l.roles&RoleQuorum != 0 {
		if l.result.Quorum, err = LoadQuorum(l.input(RoleQuorum)); err != nil {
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
func (l *containerLoader) input(role Role) Input {
	var in Input
	if l.roles == roleBoth {
		in.Env = []string{CombinedVariable + "=1"}
	}
	for _, name := range slices.Sorted(maps.Keys(l.settings)) {
		s := l.settings[name]
		if key, ok := lookupKey(strings.TrimSuffix(name, secretFileSuffix)); ok && l.roles == roleBoth && !key.UsedBy(role) {
			continue // used by the other process
		}
		switch name {
		case "process.roles":
			s.Value = role.kafkaRole()
		case "log.dirs", "metadata.log.dir", "cordoned.log.dirs":
			s.Value = roleDirectories(s.Value, role)
		case "admin.listeners":
			if both := splitList(s.Value); l.roles == roleBoth && len(both) == 2 {
				s.Value = map[Role]string{RoleQuorum: both[0], RoleBroker: both[1]}[role]
			}
		}
		in.Flags = append(in.Flags, s)
	}
	return in
}

// Environ returns SKIFF_* variables that give a child process the same configuration. Unlike command-line flags, they do not
// show secrets to other users.
func (v *Values) Environ() []string {
	var environ []string
	for _, value := range v.All() {
		if value.Source.Kind != SourceDefault {
			environ = append(environ, "SKIFF_"+envName(value.Key.Name)+"="+value.Text)
		}
	}
	return environ
}
