package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// Input holds the sources of a configuration.
type Input struct {
	// File is the path of the configuration file. It is used only if FileGiven is set.
	File string
	// FileGiven distinguishes an empty --config, which is an error, from no --config.
	FileGiven bool
	// MoreFiles are read after File. A later file takes precedence.
	MoreFiles []string
	// Env is the environment, in the format of os.Environ.
	Env []string
	// Flags are the settings of the command line.
	Flags []Setting
	// Hostname returns the host to advertise if none is configured. If it is nil, this machine's name is used.
	Hostname func() (string, error)
}

// Value is the effective value of a key.
type Value struct {
	Key Key
	// Text is the value as written, or the default.
	Text   string
	Source Source
}

// Shown returns the value for display, with secrets hidden.
func (v Value) Shown() string {
	if v.Key.Secret && v.Text != "" {
		return "(hidden)"
	}
	return urlSecret.ReplaceAllString(urlQuery.ReplaceAllString(v.Text, "${1}(hidden)"), "${1}(hidden)${2}")
}

// urlQuery matches the query of a URL, which can hold an API key.
var urlQuery = regexp.MustCompile(`(://[^?\s]*\?).+`)

// urlSecret matches the user and the password in a URL.
var urlSecret = regexp.MustCompile(`(://)[^/\s]*(@)`)

// Values holds the values of all keys of a role. Each is valid on its own, but they may contradict each other.
type Values struct {
	role     Role
	values   map[string]Value
	scoped   map[string]string // the names in values that have a listener prefix, by FoldKey
	warnings []string
	hostname func() (string, error)
}

// Load resolves every key of a role. The error is an [*exit.Error] with [exit.CodeUsage] that lists all invalid keys.
func Load(role Role, in Input) (*Values, error) {
	v := &Values{role: role, values: make(map[string]Value), scoped: make(map[string]string), hostname: in.Hostname}
	if v.hostname == nil {
		v.hostname = defaultHostname
	}
	for _, k := range Keys(role) {
		v.values[k.Name] = Value{Key: k, Text: k.defaultFor(role)}
	}
	var file []Setting
	if in.FileGiven {
		var err error
		if file, err = readFiles(append([]string{in.File}, in.MoreFiles...)); err != nil {
			return nil, err
		}
	}
	env := readEnv(in.Env)
	var l layers
	l.apply(v, file)
	l.apply(v, env.settings)
	l.unused = append(l.unused, env.unused...)
	l.applyUnknownEnv(env.unknown)
	l.apply(v, in.Flags)
	if err := l.validate(v); err != nil {
		return nil, err
	}
	if err := l.checkProtections(v); err != nil {
		return nil, err
	}
	v.warnings = l.warnings()
	if !slices.Contains(in.Env, CombinedVariable+"=1") { // both processes of a container get the same settings
		v.warnings = append(v.warnings, v.misplaced()...)
	}
	v.deriveRetention()
	v.deriveRoll()
	v.deriveBootstrap()
	return v, nil
}

// CheckSettings validates each KEY=VALUE of a Helm value on its own.
// It reads no secret file, because only the node has it.
func CheckSettings(role Role, settings []string, origin string) error {
	var in Input
	for _, text := range settings {
		key, value, _ := strings.Cut(text, "=")
		name, isFile := strings.CutSuffix(key, SecretFileSuffix)
		if k, known := LookupKey(name); !isFile || !known || !k.Secret {
			in.Flags = append(in.Flags,
				Setting{Key: key, Value: strings.TrimSpace(value), Source: Source{Kind: SourceHelm, Name: origin}})
		}
	}
	_, err := Load(role, in)
	return err
}

// misplaced returns a warning about the given keys that only the other role applies.
func (v *Values) misplaced() []string {
	var settings []Setting
	for _, k := range Keys(v.role) {
		if k.appliedBy == v.role.other() && v.given(k.Name) {
			settings = append(settings, Setting{Key: k.Name, Source: v.Source(k.Name)})
		}
	}
	if settings == nil {
		return nil
	}
	return []string{fmt.Sprintf("these settings take effect only in the configuration of %s: %s",
		v.role.other(), FormatSettings(settings))}
}

// deriveBootstrap uses the addresses in controller.quorum.voters if no bootstrap servers are set.
func (v *Values) deriveBootstrap() {
	servers, voters := v.get("controller.quorum.bootstrap.servers"), v.get("controller.quorum.voters")
	if servers.Source.Kind != SourceDefault || voters.Source.Kind == SourceDefault {
		return
	}
	var addresses []string
	for _, voter := range SplitList(voters.Text) {
		_, address, _ := strings.Cut(voter, "@")
		addresses = append(addresses, address)
	}
	servers.Text, servers.Source = strings.Join(addresses, ","), voters.Source
	v.values[servers.Key.Name] = servers
}

// deriveRetention computes log.retention.ms from the minutes or hours if it is not set, as Kafka does. The rest of the
// program then reads only that key.
func (v *Values) deriveRetention() {
	ms := v.get("log.retention.ms")
	if ms.Source.Kind != SourceDefault {
		return
	}
	from, unit := v.get("log.retention.hours"), time.Hour
	if v.given("log.retention.minutes") {
		from, unit = v.get("log.retention.minutes"), time.Minute
	}
	ms.Text, ms.Source = "-1", from.Source
	if n := v.int64(from.Key.Name); n >= 0 {
		ms.Text = strconv.FormatInt(n*int64(unit/time.Millisecond), 10)
	}
	v.values[ms.Key.Name] = ms
}

// deriveRoll computes log.roll.ms from log.roll.hours if it is not set.
func (v *Values) deriveRoll() {
	ms, hours := v.get("log.roll.ms"), v.get("log.roll.hours")
	if ms.Source.Kind != SourceDefault || hours.Source.Kind == SourceDefault {
		return
	}
	ms.Text, ms.Source = strconv.FormatInt(v.int64("log.roll.hours")*time.Hour.Milliseconds(), 10), hours.Source
	v.values[ms.Key.Name] = ms
}

// layers applies the sources in order of increasing precedence, and collects errors and warnings.
type layers struct {
	unused  []Setting // known, but not used by this process
	unknown []Setting // unknown keys, which are errors
	foreign []Setting // unknown KAFKA_ variables, which are warnings
	twice   []string  // keys that are set more than once in one source
	exposed []string  // secrets on the command line
	wrong   []string  // secret files that cannot be read
}

func (l *layers) apply(v *Values, settings []Setting) {
	for _, s := range settings {
		s = l.readSecret(s)
		key, known := LookupKey(s.Key)
		switch {
		case known && key.roles&v.role != 0:
			l.set(v, *key, s)
		case known || IsUnusedKey(s.Key):
			l.unused = append(l.unused, s)
		default:
			l.unknown = append(l.unknown, s)
		}
	}
}

// readSecret replaces the setting KEY.file=path with KEY=contents, if KEY is a secret.
func (l *layers) readSecret(s Setting) Setting {
	name, isFile := strings.CutSuffix(s.Key, SecretFileSuffix)
	key, known := LookupKey(name)
	if !known || !key.Secret {
		return s
	}
	if !isFile {
		if s.Source.Kind == SourceFlag && s.Value != "" {
			l.exposed = append(l.exposed, name)
		}
		return s
	}
	data, err := ReadBounded(s.Value)
	text := strings.TrimSpace(string(data))
	if err == nil && text == "" {
		err = fmt.Errorf("%s is empty", s.Value)
	}
	if err != nil {
		l.wrong = append(l.wrong, fmt.Sprintf("%s (%s): %v", s.Key, s.Source, err))
	}
	return Setting{Key: name, Value: text, Source: s.Source}
}

// set assigns a value. Within one source the key's own name wins over an alias; otherwise the last value wins.
func (l *layers) set(v *Values, key Key, s Setting) {
	if strings.HasPrefix(key.Name, ListenerPrefix) {
		key.Name = v.scopedName(key.Name)
		s.Key = key.Name
	}
	if i := slices.IndexFunc(key.kind.words, func(w string) bool { return strings.EqualFold(w, s.Value) }); i >= 0 {
		s.Value = key.kind.words[i] // package topicconfig would ignore another spelling
	}
	before := v.values[key.Name]
	if before.Source.Kind == s.Source.Kind && s.Source.Kind != SourceDefault {
		if s.Key != key.Name && before.Source.Name == s.Source.Name {
			return
		}
		if before.Text != s.Value && s.Source.Kind == SourceFile && s.Key == key.Name {
			l.twice = append(l.twice, fmt.Sprintf("%s (%s and %s)", key.Name, before.Source, s.Source))
		}
	}
	v.values[key.Name] = Value{Key: key, Text: s.Value, Source: s.Source}
}

// applyUnknownEnv sorts unknown variables. SKIFF_ variables are errors. KAFKA_ variables are only warnings, because
// they may be meant for another program.
func (l *layers) applyUnknownEnv(settings []Setting) {
	for _, s := range settings {
		if strings.HasPrefix(s.Source.Name, "SKIFF_") {
			l.unknown = append(l.unknown, s)
		} else {
			l.foreign = append(l.foreign, s)
		}
	}
}

// validate reports all unknown keys and invalid values in one error, so that the operator can fix them in one pass.
func (l *layers) validate(v *Values) error {
	wrong, fix := l.wrong, ""
	if wrong != nil {
		fix = "use the path of a readable file that contains the secret"
	}
	for _, s := range l.unknown {
		// It may be part of a private key.
		if s.Source.Kind == SourceFile && strings.Trim(s.Value, "=") == "" && Base64Line.MatchString(s.Key) {
			wrong = append(wrong, fmt.Sprintf("%s is not key=value", s.Source))
			fix = cmp.Or(fix, "if a value has several lines, end all but the last with a backslash")
			continue
		}
		wrong = append(wrong, fmt.Sprintf("unknown key %q (%s)", s.Key, s.Source))
		if near := NearestKey(v.role, s.Key); near != "" && fix == "" {
			fix = fmt.Sprintf("did you mean %s?", near)
		}
	}
	for _, k := range append(Keys(v.role), v.scopedKeys()...) {
		value := v.values[k.Name]
		if quoted(value.Text) {
			wrong = append(wrong,
				fmt.Sprintf("%s = %s (%s): the quotes would be part of the value", k.Name, value.Shown(), value.Source))
			fix = cmp.Or(fix, "write the value without quotes")
			continue
		}
		if ProviderReference.MatchString(value.Text) { // for a secret, the placeholder itself would become the password
			wrong = append(wrong,
				fmt.Sprintf("%s (%s): placeholders of config.providers are not supported", k.Name, value.Source))
			fix = cmp.Or(fix, placeholderFix(k))
			continue
		}
		if value.Source.Kind == SourceDefault || k.kind.ok(value.Text) {
			continue
		}
		wrong = append(wrong, fmt.Sprintf("%s = %q (%s): want %s", k.Name, value.Shown(), value.Source, k.kind.want))
		if fix == "" {
			fix = fmt.Sprintf("correct %s", k.Name)
		}
	}
	if invalid := invalidUnused(l.unused); invalid != nil {
		wrong, fix = append(wrong, invalid...), cmp.Or(fix,
			"correct the value, or remove the key: it has no effect on this process")
	}
	if wrong == nil {
		return nil
	}
	if fix == "" {
		fix = "`skiff config print` lists the keys"
	}
	return exit.Usage(fix, "configuration: %s", strings.Join(wrong, "; "))
}

// ProviderReference matches a placeholder for Kafka's config.providers, such as ${file:/run/secrets:password}.
var ProviderReference = regexp.MustCompile(`\$\{[\w.-]+:[^}]*\}`)

// placeholderFix says what to write instead of a ProviderReference.
func placeholderFix(k Key) string {
	if k.Secret {
		return "put the whole value into a file, and set " + k.Name + SecretFileSuffix
	}
	return "write the value itself, or set the variable SKIFF_" + envName(k.Name)
}

// Base64Line matches a line of a PEM block. Keys have dots or are in lower case.
var Base64Line = regexp.MustCompile(`^[a-z]*[A-Z0-9+/][a-zA-Z0-9+/]*$`)

// quoted reports whether a value is enclosed in quotes. Java properties keep the quotes, so log.dirs="/data" would be a
// relative path.
func quoted(text string) bool {
	return len(text) > 1 && (text[0] == '"' || text[0] == '\'') && text[len(text)-1] == text[0]
}

// warnings returns one line for each kind of ignored or risky setting.
func (l *layers) warnings() []string {
	var lines []string
	if len(l.unused) > 0 {
		lines = append(lines, "these settings have no effect on this process: "+FormatSettings(l.unused))
	}
	if len(l.foreign) > 0 {
		lines = append(lines, "these environment variables match no config key: "+FormatSettings(l.foreign))
	}
	if len(l.twice) > 0 {
		lines = append(lines, "these keys are set more than once, and the last value is used: "+strings.Join(l.twice, ", "))
	}
	for _, key := range l.exposed {
		lines = append(lines,
			fmt.Sprintf("%s is on the command line, where every user of this machine can read it; put it into a file and set %s%s",
				key, key, SecretFileSuffix))
	}
	return lines
}

// FormatSettings lists settings with their sources, sorted and without duplicates.
func FormatSettings(settings []Setting) string {
	names := make([]string, 0, len(settings))
	for _, s := range settings {
		if s.Source.Kind == SourceEnv {
			names = append(names, s.Source.Name)
			continue
		}
		names = append(names, fmt.Sprintf("%s (%s)", s.Key, s.Source))
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// All returns the values in the order of [Keys], followed by those with a listener prefix.
func (v *Values) All() []Value {
	list := make([]Value, 0, len(v.values))
	for _, k := range append(Keys(v.role), v.scopedKeys()...) {
		list = append(list, v.values[k.Name])
	}
	return list
}

// Warnings returns messages about ignored or risky settings.
func (v *Values) Warnings() []string { return v.warnings }

// BootstrapServers returns the addresses of the quorum nodes.
func (v *Values) BootstrapServers() []string { return v.list("controller.quorum.bootstrap.servers") }

// Source returns where the value of a key came from.
func (v *Values) Source(key string) Source { return v.get(key).Source }
