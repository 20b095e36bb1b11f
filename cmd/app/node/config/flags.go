package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/internal/exit"
)

// Flags are the flags of a command that starts or checks a node.
type Flags struct {
	set       *pflag.FlagSet
	role      Role
	files     []string
	settings  []string
	shortcuts []shortcut
}

// shortcut is a flag that sets one config key, as --node-id sets node.id.
type shortcut struct {
	flag, key string
	value     *string
}

// AddFlags adds --config, --set and the shortcuts of a role to the flags of a command.
func AddFlags(set *pflag.FlagSet, role Role) *Flags {
	f := &Flags{set: set, role: role}
	set.StringArrayVarP(&f.files, "config", "c", nil,
		"configuration `FILE`: Kafka's .properties, or YAML with the same keys (repeatable; a later file takes precedence)")
	set.StringArrayVar(&f.settings, "set", nil, "set a config key, as `KEY=VALUE` (repeatable)")
	f.add("node-id", "node.id", "unique `ID` of this node")
	f.add("listeners", "listeners", "addresses to listen on, as `NAME://host:port`")
	f.add("advertised-listeners", "advertised.listeners",
		"addresses that clients and other nodes connect to, as `NAME://host:port`")
	f.add("controllers", "controller.quorum.bootstrap.servers", "addresses of the quorum nodes, as `host:port,...`")
	f.add("admin", "admin.listeners", "`host:port` for health checks and metrics; empty disables them")
	f.add("log-format", "log.format", "log format: text or json")
	f.add("log-level", "log.level", "log level: trace, debug, info, warn or error")
	set.Lookup("admin").Annotations = map[string][]string{mayBeEmpty: {}} // an empty value disables the admin server
	if role == RoleQuorum {
		f.add("data-dir", "metadata.log.dir", "data `DIRECTORY`")
		f.add("peer", "controller.quorum.peers", "addresses to try first for other quorum nodes, as `id@host:port,...`")
	} else {
		f.add("data-dir", "log.dirs", "data `DIRECTORY`, or several separated by commas")
		f.add("rack", "broker.rack", "`RACK` of the broker")
	}
	RefuseEmpty(set)
	return f
}

func (f *Flags) add(flag, key, usage string) {
	about := key
	if value := keysByName[key].defaultFor(f.role); value != "" {
		about += "; default " + value
	}
	value := f.set.String(flag, "", usage+" ("+about+")")
	f.shortcuts = append(f.shortcuts, shortcut{flag: flag, key: key, value: value})
}

// Input returns the settings of the command line together with the environment of this process.
func (f *Flags) Input() (Input, error) {
	in := Input{Env: os.Environ()}
	if len(f.files) > 0 {
		in.File, in.FileGiven, in.MoreFiles = f.files[0], true, f.files[1:]
	}
	seen := make(map[string]string)
	for _, text := range f.settings {
		key, value, found := strings.Cut(text, "=")
		if !found || key == "" {
			return Input{}, exit.Usage("write --set key=value", "--set %q is not key=value", text)
		}
		in.Flags = append(in.Flags, Setting{Key: strings.TrimSpace(key), Value: strings.TrimSpace(value), Source: Source{Kind: SourceFlag, Name: "--set " + key}})
		seen[strings.TrimSpace(key)] = "--set " + key
	}
	for _, s := range f.shortcuts {
		if !f.set.Changed(s.flag) {
			continue
		}
		if other, twice := seen[s.key]; twice {
			return Input{}, exit.Usage("remove one of the flags", "%s is set by both --%s and %s", s.key, s.flag, other)
		}
		in.Flags = append(in.Flags,
			Setting{Key: s.key, Value: strings.TrimSpace(*s.value), Source: Source{Kind: SourceFlag, Name: "--" + s.flag}})
	}
	return in, nil
}

// mayBeEmpty is the annotation of a flag that accepts an empty value.
const mayBeEmpty = "skiff-may-be-empty"

// errEmpty is returned for an empty flag value.
var errEmpty = errors.New("is a shell variable unset?")

// RefuseEmpty makes the string flags of a set reject empty values and empty list items. These usually come from unset
// shell variables. If --topic "$T" were treated as "no --topic", a purge would apply to every topic.
func RefuseEmpty(set *pflag.FlagSet) {
	set.VisitAll(func(f *pflag.Flag) {
		_, done := f.Value.(nonEmpty)
		if done || f.Annotations[mayBeEmpty] != nil ||
			!slices.Contains([]string{"string", "stringSlice", "stringArray"}, f.Value.Type()) {
			return
		}
		f.Value = nonEmpty{f.Value}
		if f.DefValue == "[]" {
			f.DefValue = "" // pflag does not recognise the zero value of the wrapped type, and would print it in the help
		}
	})
}

// nonEmpty wraps a flag value to reject empty strings.
type nonEmpty struct{ pflag.Value }

// Set implements [pflag.Value].
func (v nonEmpty) Set(text string) error {
	items := []string{text}
	if v.Type() == "stringSlice" {
		items = strings.Split(text, ",")
	}
	if slices.Contains(items, "") {
		return errEmpty
	}
	return v.Value.Set(text)
}

// FlagError converts a flag parsing error of a command, such as "skiff topic create", to a usage error. For an unknown
// flag it suggests the closest match.
func FlagError(command string, flags *pflag.FlagSet, err error) error {
	cause, fix := err.Error(), command+" --help"
	if missing, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if near := nearestFlag(flags, missing.GetSpecifiedName()); near != "" {
			fix = "did you mean --" + near + "? See " + fix
		}
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		cause = fmt.Sprintf("--%s %q: %s", invalid.GetFlag().Name, invalid.GetValue(), flagCause(err))
	}
	return &exit.Error{Code: exit.CodeUsage, Cause: cause, Fix: fix, Err: err}
}

// flagCause describes the expected value. The errors of strconv are not shown, because they name Go functions.
func flagCause(err error) string {
	var number *strconv.NumError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.Is(err, errEmpty):
		return "it is empty; " + errEmpty.Error()
	case errors.Is(err, strconv.ErrRange):
		return "the number is out of range"
	case errors.As(err, &number) && number.Func == "ParseBool":
		return "want true or false"
	case errors.As(err, &number):
		return "want a number"
	case errors.As(err, &invalid) && invalid.GetFlag().Value.Type() == "duration":
		return "want a duration such as 30s, 5m or 2h"
	}
	return errors.Unwrap(err).Error()
}
