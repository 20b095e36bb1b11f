package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/pipe"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

const consumeHelp = `Print the records of a topic. Without --follow, stop at the current end of each partition. With
--follow, an outage is only a warning. Only --group also reads partitions that are added meanwhile.

--from and --until apply to each partition. They take start, end, an offset (1200), a distance
from the end (-10), a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago).

--format says how a record is printed:

  lines   the value and a newline
  raw     only the value
  json    one object on each line, as with -o json. A key or value is null, a string, or
          {"base64": "..."} if it is not UTF-8
  other   a format string with %t topic, %p partition, %o offset, %k key, %v value, %K and %V their
          lengths, %d timestamp, %h{%k=%v } headers, \n and \t. %v{hex}, %v{base64} and
          %d{go#RFC3339#} change the encoding

With --schema-registry, Avro and Protobuf are printed as JSON. -o json keeps the original bytes, and
adds key_decoded and value_decoded. --format raw ignores SKIFF_SCHEMA_REGISTRY.

Control characters are escaped on a terminal, and unchanged in a pipe or a file.

Nothing is committed without --group. With it, the command joins the group, continues at the
committed offsets, and commits what it has printed. --from then applies only to partitions without
a committed offset. Limit a group with -n instead of "| head": a pipe accepts more than head prints.`

// consumeFlags holds the flags of `skiff topic consume`.
type consumeFlags struct {
	options                                       pipe.ConsumeOptions
	format, from, until, key, isolation, registry string
}

func topicConsume(s *session.Session) *cobra.Command {
	var c consumeFlags
	cmd := &cobra.Command{
		Use: "consume NAME", Short: "Print the records of a topic", Long: consumeHelp, Args: session.OneArg,
		Example: `  skiff topic consume orders
  skiff topic consume orders --from -10 --follow
  skiff topic consume orders --from 1h --until 30m --key alice -o json
  skiff topic consume orders --partition 3 --from 1200 -n 5 --format '%o:%k:%v\n'
  skiff topic consume orders --group readers -n 100`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(c.checkCombination(cmd, s.Format), c.parse(cmd, time.Now())); err != nil {
				return err
			}
			registry, err := OpenRegistry(c.registry)
			if err != nil {
				return err
			}
			if c.format == pipe.Raw && c.registry == "" {
				registry = nil // a variable in the shell must not change the bytes of a copy
			}
			sink, err := pipe.Output{Format: c.format, Terminal: isTerminal(cmd.OutOrStdout()), Registry: registry}.Open(cmd.OutOrStdout())
			if err != nil {
				return err
			}
			c.options.Warn = func(warning string) { fmt.Fprintln(s.Stderr, "warning:", warning) }
			return withStream(s, cmd, args[0], c.options.Patience, func(ctx context.Context, topic *records.Topic) error {
				switch err := pipe.Consume(ctx, topic, sink, c.options); {
				case !errors.Is(err, context.Canceled):
					return err
				case c.options.Follow:
					return nil // a signal is the normal end
				}
				return exit.Failed("", "interrupted before the end of topic %s", topic.Name)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&c.from, "from", "start", "begin at `POSITION`: start, end, an offset, -N, a time or a duration")
	flags.StringVar(&c.until, "until", "end", "stop before `POSITION`, which is written like --from")
	flags.Int64VarP(&c.options.Limit, "num", "n", 0, "stop after `N` records")
	flags.BoolVarP(&c.options.Follow, "follow", "F", false, "wait for new records instead of stopping at the end")
	flags.Int32SliceVarP(&c.options.Partitions, "partition", "p", nil, "read only the partitions `N,...`")
	flags.StringVarP(&c.key, "key", "k", "", "print only the records with this `KEY`")
	flags.StringVar(&c.isolation, "isolation", "read_committed",
		"`LEVEL` read_committed hides aborted and open transactions, and read_uncommitted shows them")
	flags.StringVarP(&c.options.Group, "group", "g", "", "join the consumer group `GROUP` and commit offsets")
	flags.StringVarP(&c.format, "format", "f", pipe.Lines, "`FORMAT` of the output: lines, raw, json or a format string")
	RegistryFlag(cmd, &c.registry)
	patienceFlag(cmd, &c.options.Patience)
	return cmd
}

// checkCombination rejects flags that contradict each other, and applies -o.
func (c *consumeFlags) checkCombination(cmd *cobra.Command, format output.Format) error {
	given := cmd.Flags().Changed
	switch {
	case given("num") && c.options.Limit < 1:
		return exit.Usage("omit -n to print all records", "-n %d: the number must be at least 1", c.options.Limit)
	case given("follow") && given("until"):
		return exit.Usage("omit one of them; -n also ends --follow", "--follow cannot be combined with --until")
	case given("group") && c.options.Group == "":
		return exit.Usage("name a group, or omit the flag", "--group is empty")
	case given("group") && given("partition"):
		return exit.Usage("omit one of them",
			"--group cannot be combined with --partition, because the group assigns the partitions")
	case given("group") && given("key"):
		return exit.Usage("omit one of them",
			"--group cannot be combined with --key, because it would commit records that were not printed")
	case format == output.YAML, format == output.JSON && given("format") && c.format != pipe.JSON:
		return exit.Usage("use either -o json or --format", "cannot print records with -o %s and --format %s",
			format, c.format)
	case format == output.JSON:
		c.format = pipe.JSON
	}
	return nil
}

// parse completes the options.
func (c *consumeFlags) parse(cmd *cobra.Command, now time.Time) (err error) {
	if cmd.Flags().Changed("key") {
		c.options.Key = []byte(c.key)
	}
	switch c.isolation {
	case "read_committed":
		c.options.Isolation = records.ReadCommitted
	case "read_uncommitted":
	default:
		return exit.Usage("use read_committed or read_uncommitted", "unknown isolation level %q", c.isolation)
	}
	from, fromErr := records.ParsePosition(c.from, now)
	until, untilErr := records.ParsePosition(c.until, now)
	if err := cmp.Or(fromErr, untilErr); err != nil {
		return err
	}
	if from.Kind == until.Kind && from.Value != until.Value &&
		(from.Value > until.Value) != (from.Kind == records.BeforeEnd) {
		return exit.Usage("swap the two", "--until %s is before --from %s", c.until, c.from)
	}
	c.options.From, c.options.Until = from, until
	return nil
}
