package data

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/pipe"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

const produceHelp = `Write the records of standard input to an existing topic, and print their offsets.

--format says how the input is split:

  lines   each line is a value; only the newline is removed
  raw     the whole input is one value
  json    the output of "skiff topic consume -o json", with keys, headers and timestamps
  other   a format string as in "skiff topic consume --help", such as '%k %v\n'

The producer is idempotent and uses acks=all. A key selects the same partition as in Java's
producer. If a record fails, the command stops and says how many records were written. They
need not be the first ones of the input, because each partition has its own batches.`

// produceFlags holds the flags of `skiff topic produce`.
type produceFlags struct {
	input            pipe.Input
	options          pipe.ProduceOptions
	key, compression string
	headers          []string
	keepPartition    bool
}

func topicProduce(s *session.Session) *cobra.Command {
	var p produceFlags
	cmd := &cobra.Command{
		Use: "produce NAME", Short: "Write records from standard input to a topic", Long: produceHelp, Args: session.OneArg,
		Example: `  seq 1 1000 | skiff topic produce orders
  echo 'alice:{"total":12}' | skiff topic produce orders --key-separator : --header source=shell
  echo | skiff topic produce customers --key alice --tombstones
  skiff topic produce images --format raw < logo.png
  skiff topic consume orders -o json | skiff topic produce orders-copy --format json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.check(cmd); err != nil {
				return err
			}
			source, err := p.input.Open(cmd.InOrStdin())
			if err != nil {
				return err
			}
			return withStream(s, cmd, args[0], p.options.Patience, func(ctx context.Context, topic *records.Topic) error {
				return produceRecords(ctx, s, cmd, topic, source, p.options)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&p.input.Format, "format", "f", pipe.Lines,
		"`FORMAT` of the input: lines, raw, json or a format string")
	flags.StringVarP(&p.key, "key", "k", "", "give each record this `KEY`")
	flags.StringVarP(&p.input.KeySeparator, "key-separator", "K", "",
		"split each line into key and value at the first `TEXT`; \\t is a tab")
	flags.StringArrayVarP(&p.headers, "header", "H", nil, "add the header `KEY=VALUE` to each record; repeatable")
	flags.Int32VarP(&p.options.Partition, "partition", "p", 0, "write to partition `N` instead of choosing one by the key")
	flags.BoolVar(&p.keepPartition, "keep-partition", false,
		"write each record to the partition that the JSON input names")
	flags.BoolVarP(&p.input.Tombstones, "tombstones", "Z", false,
		"write empty values as null, which deletes the key in a compacted topic")
	flags.StringVarP(&p.compression, "compression", "z", "none", "compress with `CODEC`: none, gzip, snappy, lz4 or zstd")
	patienceFlag(cmd, &p.options.Patience)
	return cmd
}

// check validates the flags, and completes the input and the options.
func (p *produceFlags) check(cmd *cobra.Command) error {
	const help = "skiff topic produce --help"
	codec, known := pipe.Codecs[p.compression]
	fixed, fromInput := cmd.Flags().Changed("partition"), p.keepPartition || strings.Contains(p.input.Format, "%p")
	switch {
	case !known:
		return exit.Usage("use none, gzip, snappy, lz4 or zstd", "unknown compression %q", p.compression)
	case p.input.KeySeparator != "" && (cmd.Flags().Changed("key") || p.input.Format != pipe.Lines):
		return exit.Usage(help, "--key-separator cannot be combined with --key or --format")
	case p.keepPartition && p.input.Format != pipe.JSON:
		return exit.Usage(help, "--keep-partition needs --format json")
	case fixed && fromInput:
		return exit.Usage(help, "--partition cannot be combined with partitions from the input")
	case p.options.Partition < 0:
		return exit.Usage("omit --partition to choose the partition by the key",
			"--partition %d: the partition must not be negative", p.options.Partition)
	case fromInput:
		p.options.Partition = pipe.FromInput
	case !fixed:
		p.options.Partition = pipe.ByKey
	}
	p.options.Compression, p.input.KeySeparator = codec, strings.ReplaceAll(p.input.KeySeparator, `\t`, "\t")
	if cmd.Flags().Changed("key") {
		p.input.Key = []byte(p.key)
	}
	for _, header := range p.headers {
		key, value, ok := strings.Cut(header, "=")
		if !ok {
			return exit.Usage("write --header KEY=VALUE", "--header %q has no '='", header)
		}
		p.input.Headers = append(p.input.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	}
	return nil
}

// produceRecords prints one row for each partition at the end. Typed records also get their offset at once.
func produceRecords(ctx context.Context, s *session.Session, cmd *cobra.Command, topic *records.Topic, source pipe.Source, options pipe.ProduceOptions) error {
	if options.Partition >= 0 {
		if _, err := topic.Select([]int32{options.Partition}); err != nil {
			return err
		}
	}
	if isTerminal(cmd.InOrStdin()) {
		fmt.Fprintln(s.Stderr, "Type the records, and end with Ctrl-D.")
		options.Acknowledged = func(partition int32, offset int64) {
			fmt.Fprintf(s.Stderr, "written to %s at offset %d\n", topic.PartitionName(partition), offset)
		}
	}
	written, err := pipe.Produce(ctx, topic, source, options)
	if err != nil && len(written) == 0 {
		return err
	}
	table := output.Rows{Head: []string{"topic", "partition", "records", "first offset", "last offset"}}
	for _, w := range written {
		table.Add(w.Topic, w.Partition, w.Records, w.FirstOffset, w.LastOffset)
	}
	return cmp.Or(err, output.Print(cmd.OutOrStdout(), s.Format, written, table))
}
