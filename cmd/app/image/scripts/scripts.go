// Package scripts provides the programs that health checks, start commands and init containers expect in a Kafka image:
// Kafka's scripts, Confluent's cub, dub and ub, Bitnami's wait-for-port, nc and grep -P
// (docs/internals/design/tools.md#image). The image links these names to the skiff binary.
//
// Other people's shell scripts parse the output, so results have the format of Kafka 4.4. Each failure exits with 1.
// Only the options that such scripts commonly use exist. The skiff command line is the complete tool.
package scripts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// kafkaVersion is the release of Kafka that the output follows.
const kafkaVersion = "4.4.0"

// script is a program, and the skiff command that does all that it does. run is nil if only that command exists.
type script struct {
	run     func(*call, context.Context) error
	instead string
}

// scripts has the programs by their names without .sh. packaging/release/imagefiles.go links them.
var scripts = map[string]script{
	"kafka-acls":                {(*call).acls, "skiff acl"},
	"kafka-broker-api-versions": {(*call).apiVersions, "skiff broker list"},
	"kafka-cluster":             {(*call).cluster, "skiff broker"},
	"kafka-configs":             {(*call).configs, "skiff config"},
	"kafka-console-consumer":    {(*call).consume, "skiff topic consume"},
	"kafka-console-producer":    {(*call).produce, "skiff topic produce"},
	"kafka-consumer-groups":     {(*call).groups, "skiff group"},
	"kafka-features":            {(*call).features, "skiff feature"},
	"kafka-get-offsets":         {(*call).offsets, "skiff topic describe"},
	"kafka-metadata-quorum":     {(*call).quorum, "skiff quorum"},
	"kafka-server-start":        {(*call).serverStart, "skiff container"},
	"kafka-storage":             {(*call).storage, "skiff container"},
	"kafka-topics":              {(*call).topics, "skiff topic"},
	"cub":                       {(*call).belt, "skiff health"},
	"dub":                       {(*call).belt, "skiff health"},
	"ub":                        {(*call).belt, "skiff health"},
	"nc":                        {(*call).netcat, "busybox nc"},
	"ncat":                      {(*call).netcat, "busybox nc"},
	"wait-for-port":             {(*call).waitForPort, "nc -z"},
	"perl-grep":                 {(*call).perlGrep, "grep -E"},
	"kafka-delegation-tokens":   {nil, "skiff token"},
	"kafka-delete-records":      {nil, "skiff topic trim"},
	"kafka-dump-log":            {nil, "skiff log dump"},
	"kafka-leader-election":     {nil, "skiff elect"},
	"kafka-log-dirs":            {nil, "skiff broker describe"},
	"kafka-metadata-shell":      {nil, "skiff snapshot inspect"},
	"kafka-reassign-partitions": {nil, "skiff reassign"},
	"kafka-transactions":        {nil, "skiff txn"},
}

// Process is what a program gets from the operating system.
type Process struct {
	// Args starts with the path of the program.
	Args, Environ  []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Tests replace TCP, the root of the file system, and the start of the server.
	dial  tlsfiles.DialFunc
	root  string
	start func(environ []string) error
}

// call is one run of a script.
type call struct {
	Process
	script
	name  string
	flags *pflag.FlagSet
}

// errSilent is returned when the exit code is the whole result.
var errSilent = errors.New("failed")

// Run runs the program that p.Args[0] names, and returns its exit code. It reports whether such a program exists.
func Run(ctx context.Context, p Process) (code int, found bool) {
	name := strings.TrimSuffix(filepath.Base(p.Args[0]), ".sh")
	c := &call{Process: p, name: name, flags: pflag.NewFlagSet(name, pflag.ContinueOnError)}
	if c.script, found = scripts[name]; !found {
		return 0, false
	}
	var err error = exit.Failed("use `"+c.instead+"`, or run Kafka's own script from another image",
		"Skiff's image does not have this script")
	if c.run != nil {
		err = c.run(c, ctx)
	}
	switch {
	case err == nil, errors.Is(err, pflag.ErrHelp):
		return exit.CodeOK, true
	case !errors.Is(err, errSilent):
		config.Report(p.Stderr, name, err)
	}
	return exit.CodeFailed, true
}

// parse parses the options. It returns pflag.ErrHelp after --help and --version.
func (c *call) parse() error {
	args := slices.Clone(c.Args[1:])
	version := c.flags.Bool("version", false, "print the version of Kafka that this program follows")
	for i, arg := range args {
		name, _, _ := strings.Cut(arg, "=")
		if len(name) > 2 && name[0] == '-' && c.flags.Lookup(name[1:]) != nil { // Kafka also accepts -topic
			args[i] = "-" + arg
		} else if short, long := strings.CutPrefix(name, "--"); long && short != "" {
			args[i] = "--" + c.expand(short) + arg[len(name):]
		}
	}
	c.flags.Usage = func() {
		c.printf("%s in Skiff's image has these options. `%s --help` shows the complete tool.\n%s",
			c.name, c.instead, c.flags.FlagUsages())
	}
	err := c.flags.ParseAll(args, func(f *pflag.Flag, value string) error {
		kind := f.Value.Type()
		if f.Changed && (kind == "string" || strings.HasPrefix(kind, "int")) && f.Value.String() != value {
			return fmt.Errorf("--%s takes one value, but has several", f.Name)
		}
		err := c.flags.Set(f.Name, value)
		invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
		if ok { // its text has the value, which may be a password
			return fmt.Errorf("--%s: %w", f.Name, invalid.Unwrap())
		}
		return err
	})
	switch {
	case errors.Is(err, pflag.ErrHelp):
		return err
	case err != nil:
		return c.unsupported("%v", err)
	case *version:
		c.printf("%s\n", kafkaVersion)
		return pflag.ErrHelp
	}
	return nil
}

// expand returns the only option that starts with prefix, or else prefix. Kafka's scripts accept such abbreviations, so
// --partition 3 and --if-not-exist are widely copied.
func (c *call) expand(prefix string) string {
	var names []string
	c.flags.VisitAll(func(f *pflag.Flag) {
		if strings.HasPrefix(f.Name, prefix) {
			names = append(names, f.Name)
		}
	})
	if len(names) != 1 || c.flags.Lookup(prefix) != nil {
		return prefix
	}
	return names[0]
}

// actions adds options of which a command line needs exactly one. The result parses the options, and returns that one.
func (c *call) actions(names ...string) func() (string, error) {
	for _, name := range names {
		c.flags.Bool(name, false, "the action")
	}
	return func() (string, error) {
		if err := c.parse(); err != nil {
			return "", err
		}
		given := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !c.flags.Changed(name) })
		if len(given) != 1 {
			return "", c.unsupported("the command needs exactly one of --%s", strings.Join(names, ", --"))
		}
		return given[0], nil
	}
}

// aliases gives options further names. Kafka has renamed many of them.
func (c *call) aliases(names map[string]string) {
	c.flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if current, ok := names[name]; ok {
			name = current
		}
		return pflag.NormalizedName(name)
	})
}

// unsupported returns the error for a command line that this program cannot run.
func (c *call) unsupported(format string, args ...any) error {
	return exit.Failed(fmt.Sprintf("`%s --help` lists the options in Skiff's image; for more, use `%s`",
		c.name, c.instead), format, args...)
}

func (c *call) printf(format string, args ...any) { fmt.Fprintf(c.Stdout, format, args...) }

func (c *call) warn(warning string) {
	fmt.Fprintf(c.Stderr, "%s: warning: %s\n", c.name, human.Printable(warning))
}

// getenv returns the last value of a variable, or "".
func (c *call) getenv(name string) (value string) {
	for _, entry := range c.Environ {
		if rest, ok := strings.CutPrefix(entry, name+"="); ok {
			value = rest
		}
	}
	return value
}

// pairs parses arguments of the form key=value into a map. A later value replaces an earlier one.
func pairs(into map[string]string, args []string) error {
	for i, arg := range args {
		key, value, found := strings.Cut(arg, "=")
		if !found { // it may be a password
			return exit.Failed("write key=value", "setting %d of %d has no =", i+1, len(args))
		}
		into[strings.TrimSpace(key)] = value
	}
	return nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// refusal adds the broker's message to a Kafka error. It returns nil for nil.
func refusal(err error, message string) error {
	if err == nil {
		return nil
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: advice.KafkaMessage(err, message), Fix: advice.ForError(err), Err: err}
}

// text returns "" for nil.
func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
