package scripts

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/pipe"
)

// plainText matches the values of --property that ask for what the scripts do anyway.
var plainText = regexp.MustCompile(
	`^((key|value)\.(de)?serializer=.*\.(String|ByteArray)(Des|S)erializer|[\w.]+=false)$`)

// consoleCall holds what kafka-console-producer and kafka-console-consumer share.
type consoleCall struct {
	*call
	to    *connection
	topic string
	// format has the values of --property.
	format map[string]string
}

// parseConsole parses the options of a "producer" or "consumer". formatKeys are the valid keys of --property.
func (c *call) parseConsole(kind string, formatKeys ...string) (*consoleCall, error) {
	k := &consoleCall{call: c, to: c.connectionFlags(), format: map[string]string{}}
	c.flags.StringVar(&k.topic, "topic", "", "`NAME` of the topic")
	c.flags.StringArrayVar(&k.to.overrides, "command-property", nil, "a client key, as `KEY=VALUE` (repeatable)")
	format := c.flags.StringArray("property", nil, "`KEY=VALUE` for "+strings.Join(formatKeys, ", "))
	c.aliases(map[string]string{
		kind + ".config": "command-config", kind + "-property": "command-property", "broker-list": "bootstrap-server",
		"reader-property": "property", "formatter-property": "property",
	})
	if err := c.parse(); err != nil {
		return nil, err
	}
	if err := pairs(k.format, *format); err != nil {
		return nil, err
	}
	for key, value := range k.format {
		if !slices.Contains(formatKeys, key) && !plainText.MatchString(key+"="+value) {
			return nil, c.unsupported("unknown --property %s", key)
		}
	}
	if k.topic == "" {
		return nil, c.unsupported("the command needs --topic")
	}
	return k, nil
}

func (k *consoleCall) isSet(key string) bool { return strings.EqualFold(k.format[key], "true") }

// withTopic calls do with the topic. Like Java's clients, it lets the broker create the topic, and waits for it.
func (k *consoleCall) withTopic(ctx context.Context, do func(*records.Topic) error) error {
	return k.withAdmin(ctx, k.to, func(ctx context.Context, admin *inspect.Admin) error {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &k.topic}}, true
		var topic *records.Topic
		err := retry(ctx, isTemporary, func() (err error) {
			if _, err = req.RequestWith(ctx, admin.Kafka); err == nil {
				topic, err = records.Open(ctx, admin, k.topic)
			}
			return err
		})
		if err != nil {
			return err
		}
		return do(topic)
	})
}

// produce is kafka-console-producer. It always uses acks=all, which satisfies every value of --request-required-acks.
func (c *call) produce(ctx context.Context) error {
	c.flags.Bool("sync", false, "accepted; the command always waits for all records")
	c.flags.String("request-required-acks", "", "accepted; the command always uses all")
	k, err := c.parseConsole("producer", "parse.key", "key.separator", "null.marker")
	if err != nil {
		return err
	}
	input := pipe.Input{Format: pipe.Lines}
	if k.isSet("parse.key") {
		input.KeySeparator = cmp.Or(k.format["key.separator"], "\t")
	}
	lines, err := input.Open(c.Stdin)
	if err != nil {
		return err
	}
	source := func() (*kgo.Record, error) {
		r, err := lines()
		if err != nil {
			return nil, err
		}
		r.Value = bytes.TrimSuffix(r.Value, []byte("\r"))
		for _, field := range []*[]byte{&r.Key, &r.Value} {
			if marker, ok := k.format["null.marker"]; ok && string(*field) == marker {
				*field = nil
			}
		}
		return r, nil
	}
	return k.withTopic(ctx, func(topic *records.Topic) error {
		codec, ok := pipe.Codecs[cmp.Or(k.to.properties["compression.type"], "none")]
		if !ok {
			return refusal(fmt.Errorf("unknown compression.type %q", k.to.properties["compression.type"]), "")
		}
		_, err := pipe.Produce(ctx, topic, source,
			pipe.ProduceOptions{Partition: pipe.ByKey, Compression: codec, Patience: k.to.timeout})
		return err
	})
}

// consume is kafka-console-consumer. Without a group it joins none, so it needs no rights on groups.
func (c *call) consume(ctx context.Context) error {
	options := pipe.ConsumeOptions{Follow: true, Warn: c.warn}
	c.flags.StringVar(&options.Group, "group", "", "`NAME` of the group to join")
	c.flags.Int64Var(&options.Limit, "max-messages", 0, "stop after `N` records")
	c.flags.Int32SliceVar(&options.Partitions, "partition", nil, "read only partition `N`")
	c.flags.Bool("from-beginning", false, "start at the first record, unless the group has an offset")
	c.flags.String("offset", "", "earliest, latest, or the `OFFSET` to start at")
	c.flags.String("isolation-level", "", "read_committed or read_uncommitted")
	idleMs := c.flags.Int("timeout-ms", 0, "stop if no record arrives for this many milliseconds")
	k, err := c.parseConsole("consumer", "print.timestamp", "print.partition",
		"print.offset", "print.headers", "print.key", "print.value", "key.separator")
	if err != nil {
		return err
	}
	if c.dial == nil { // a synctest bubble cannot receive signals
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
	}
	return k.withTopic(ctx, func(topic *records.Topic) error {
		if err := k.complete(&options); err != nil {
			return err
		}
		return k.print(ctx, topic, options, time.Duration(*idleMs)*time.Millisecond)
	})
}

// complete adds the options that the client's keys can also set.
func (k *consoleCall) complete(options *pipe.ConsumeOptions) error {
	flag := func(name string) string { return k.flags.Lookup(name).Value.String() }
	options.Group, options.Patience = cmp.Or(options.Group, k.to.properties["group.id"]), k.to.timeout
	if options.Group != "" && len(options.Partitions) > 0 {
		return k.unsupported("a group cannot be combined with --partition")
	}
	if cmp.Or(flag("isolation-level"), k.to.properties["isolation.level"]) == "read_committed" {
		options.Isolation = records.ReadCommitted
	}
	from := cmp.Or(flag("offset"), k.to.properties["auto.offset.reset"], "latest")
	switch offset, err := strconv.ParseInt(from, 10, 64); {
	case from == "earliest" || flag("from-beginning") == "true":
	case from == "latest":
		options.From = records.End
	case err == nil && offset >= 0:
		options.From = records.Position{Kind: records.AtOffset, Value: offset}
	default:
		return k.unsupported("cannot start at %q, want earliest, latest or an offset", from)
	}
	return nil
}

// print prints records until a signal, the limit of the options, or a positive time without a record.
func (k *consoleCall) print(ctx context.Context, topic *records.Topic, options pipe.ConsumeOptions, idle time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if idle <= 0 {
		idle = 1<<63 - 1
	}
	timer, count := time.AfterFunc(idle, cancel), 0
	defer timer.Stop()
	sink, err := pipe.Output{Append: func(line []byte, r *kgo.Record) []byte {
		timer.Reset(idle)
		count++
		return k.appendRecord(line, r)
	}}.Open(k.Stdout)
	if err != nil {
		return err
	}
	err = pipe.Consume(ctx, topic, sink, options)
	fmt.Fprintf(k.Stderr, "Processed a total of %d messages\n", count)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// appendRecord follows Kafka's DefaultMessageFormatter.
func (k *consoleCall) appendRecord(line []byte, r *kgo.Record) []byte {
	orNull := func(data []byte) string {
		if data == nil {
			return "null"
		}
		return string(data)
	}
	var fields, headers []string
	for _, h := range r.Headers {
		headers = append(headers, h.Key+":"+orNull(h.Value))
	}
	clock := "CreateTime:"
	if r.Attrs.TimestampType() == 1 {
		clock = "LogAppendTime:"
	}
	for _, field := range [][2]string{
		{"print.timestamp", fmt.Sprint(clock, r.Timestamp.UnixMilli())},
		{"print.partition", fmt.Sprint("Partition:", r.Partition)},
		{"print.offset", fmt.Sprint("Offset:", r.Offset)},
		{"print.headers", cmp.Or(strings.Join(headers, ","), "NO_HEADERS")}, {"print.key", orNull(r.Key)},
	} {
		if k.isSet(field[0]) {
			fields = append(fields, field[1])
		}
	}
	if k.format["print.value"] == "" || k.isSet("print.value") {
		fields = append(fields, orNull(r.Value))
	}
	return append(append(line, strings.Join(fields, cmp.Or(k.format["key.separator"], "\t"))...), '\n')
}
