package scripts

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
)

// lateBrokersWait is how long --create waits for enough brokers for its replicas. Init containers often wait for only
// one broker, and rely on the seconds that a JVM takes to start.
const lateBrokersWait = 15 * time.Second

// partitionFilters are the options of --describe that select partitions.
var partitionFilters = map[string]func(p partitionState) bool{
	"under-replicated-partitions": func(p partitionState) bool { return len(p.ISR) < p.factor },
	"unavailable-partitions":      func(p partitionState) bool { return p.Leader < 0 },
	"under-min-isr-partitions":    func(p partitionState) bool { return p.Leader < 0 || len(p.ISR) < p.minISR },
	"at-min-isr-partitions":       func(p partitionState) bool { return len(p.ISR) == p.minISR },
}

// partitionState is a partition with its limits.
// As in Kafka, the replication factor leaves out replicas that a move adds.
type partitionState struct {
	kadm.PartitionDetail
	factor, minISR int
}

// topicsCall is a run of kafka-topics.
type topicsCall struct {
	*call
	topic, assignment                                string
	partitions                                       int32
	replicas                                         int16
	settings                                         []string
	ifExists, ifNotExists, noInternal, withOverrides bool
}

func (c *call) topics(ctx context.Context) error {
	t, to, parse := &topicsCall{call: c}, c.connectionFlags(), c.actions("create", "list", "describe", "alter", "delete")
	c.flags.StringVar(&t.topic, "topic", "", "`NAME` of the topic; a regular expression, except for --create")
	c.flags.Int32Var(&t.partitions, "partitions", -1, "number of partitions, for --create and --alter")
	c.flags.Int16Var(&t.replicas, "replication-factor", -1, "number of replicas, for --create")
	c.flags.StringVar(&t.assignment, "replica-assignment", "", "`BROKERS` of each partition for --create, such as 1:2,2:3")
	c.flags.StringArrayVar(&t.settings, "config", nil, "a topic config for --create, as `KEY=VALUE` (repeatable)")
	c.flags.BoolVar(&t.ifExists, "if-exists", false, "succeed if the topic does not exist")
	c.flags.BoolVar(&t.ifNotExists, "if-not-exists", false, "let --create succeed if the topic exists")
	c.flags.BoolVar(&t.noInternal, "exclude-internal", false, "leave out the internal topics")
	c.flags.BoolVar(&t.withOverrides, "topics-with-overrides", false,
		"describe only topics that have configs, without partitions")
	for name := range partitionFilters {
		c.flags.Bool(name, false, "describe only these partitions")
	}
	action, err := parse()
	switch {
	case err != nil:
		return err
	case t.topic == "" && action != "list" && action != "describe":
		return c.unsupported("--%s needs --topic", action)
	case action != "create" && (len(t.settings) > 0 || t.assignment != "" || t.replicas != -1):
		return exit.Failed("use kafka-configs for configs, and `skiff reassign` for replicas",
			"--config, --replication-factor and --replica-assignment need --create")
	case action == "alter" && t.partitions == -1:
		return c.unsupported("--alter needs --partitions")
	}
	err = c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) error { return t.run(ctx, admin, action) })
	if err != nil { // as in Kafka, also on standard output
		c.printf("Error while executing topic command : %v\n", err)
	}
	if errors.Is(err, kerr.TopicAlreadyExists) { // scripts search for the name of the exception
		return exit.Failed("pass --if-not-exists", "TopicExistsException: %w", err)
	}
	return err
}

func (t *topicsCall) run(ctx context.Context, admin *inspect.Admin, action string) error {
	if action == "create" {
		return t.create(ctx, admin)
	}
	topics, err := matchingTopics(ctx, admin, t.topic, t.noInternal)
	switch {
	case err != nil:
		return err
	case action == "list":
		t.printf("%s\n", strings.Join(topics.Names(), "\n"))
		return nil
	case len(topics) == 0 && (t.topic == "" || t.ifExists):
		return nil
	case len(topics) == 0:
		return exit.Failed("--list shows the existing topics", "Topic '%s' does not exist as expected", t.topic)
	case action == "describe":
		return t.describe(ctx, admin, topics)
	case action == "alter":
		results, err := admin.UpdatePartitions(ctx, int(t.partitions), topics.Names()...)
		for _, r := range results.Sorted() {
			err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
		}
		return cmp.Or(err, settle(ctx, admin))
	}
	results, err := admin.DeleteTopics(ctx, topics.Names()...)
	for _, r := range results.Sorted() {
		err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
	}
	return cmp.Or(err, settle(ctx, admin))
}

// matchingTopics returns the topics that a regular expression matches, or all for "". A comma separates alternatives.
func matchingTopics(ctx context.Context, admin *inspect.Admin, pattern string, noInternal bool) (kadm.TopicDetails, error) {
	pattern = strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(cmp.Or(pattern, ".*")), `"'`)
	matcher, err := regexp.Compile("^(?:" + pattern + ")$")
	if err != nil {
		return nil, exit.Failed("correct --topic", "%w", err)
	}
	topics, err := admin.ListTopicsWithInternal(ctx)
	for name, topic := range topics {
		if !matcher.MatchString(name) || noInternal && topic.IsInternal {
			delete(topics, name)
		}
	}
	return topics, err
}

func (t *topicsCall) create(ctx context.Context, admin *inspect.Admin) error {
	req, err := t.createRequest()
	if err != nil {
		return err
	}
	if strings.ContainsAny(t.topic, "._") {
		t.printf("WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. " +
			"To avoid issues it is best to use either, but not both.\n")
	}
	begin := time.Now()
	again := func(err error) bool {
		return isTemporary(err) || errors.Is(err, kerr.InvalidReplicationFactor) && time.Since(begin) < lateBrokersWait
	}
	err = retry(ctx, again, func() error {
		resp, err := req.RequestWith(ctx, admin.Kafka)
		for i := 0; err == nil && i < len(resp.Topics); i++ {
			err = refusal(kerr.ErrorForCode(resp.Topics[i].ErrorCode), text(resp.Topics[i].ErrorMessage))
		}
		return err
	})
	switch exists := errors.Is(err, kerr.TopicAlreadyExists); {
	case exists && t.ifNotExists:
		return nil
	case exists:
		return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("Topic '%s' already exists.", t.topic), Err: err}
	case err != nil:
		return err
	}
	t.printf("Created topic %s.\n", t.topic)
	return settle(ctx, admin)
}

func (t *topicsCall) createRequest() (*kmsg.CreateTopicsRequest, error) {
	topic, settings := kmsg.CreateTopicsRequestTopic{Topic: t.topic, NumPartitions: t.partitions, ReplicationFactor: t.replicas}, map[string]string{}
	if err := pairs(settings, t.settings); err != nil {
		return nil, err
	}
	t.raiseSegmentBytes(settings)
	for _, key := range sortedKeys(settings) {
		topic.Configs = append(topic.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(strings.TrimSpace(settings[key]))})
	}
	for i, brokers := range strings.FieldsFunc(t.assignment, func(r rune) bool { return r == ',' }) {
		assigned := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i)}
		for broker := range strings.SplitSeq(brokers, ":") {
			id, err := strconv.ParseInt(strings.TrimSpace(broker), 10, 32)
			if err != nil {
				return nil, exit.Failed("write for example 1:2,2:3", "--replica-assignment: %q is not a broker id", broker)
			}
			assigned.Replicas = append(assigned.Replicas, int32(id))
		}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assigned)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	return req, nil
}

// raiseSegmentBytes raises a size that only Kafka 3 accepts. Examples of compaction use it.
func (c *call) raiseSegmentBytes(settings map[string]string) {
	const least = 1 << 20
	if n, err := strconv.Atoi(settings[topicconfig.SegmentBytes]); err == nil && n > 0 && n < least {
		c.warn(fmt.Sprintf("segment.bytes = %d is raised to the minimum, %d", n, least))
		settings[topicconfig.SegmentBytes] = strconv.Itoa(least)
	}
}

func (t *topicsCall) describe(ctx context.Context, admin *inspect.Admin, topics kadm.TopicDetails) error {
	described, err := admin.DescribeTopicConfigs(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	moves, err := admin.ListPartitionReassignments(ctx, topics.TopicsSet())
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) { // describing a topic needs no right on the cluster
		return err
	}
	factor := func(p kadm.PartitionDetail) int {
		if move, ok := moves[p.Topic][p.Partition]; ok {
			return len(move.Replicas) - len(move.AddingReplicas)
		}
		return len(p.Replicas)
	}
	slices.SortFunc(described, func(a, b kadm.ResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
	filters := slices.DeleteFunc(sortedKeys(partitionFilters), func(name string) bool { return !t.flags.Changed(name) })
	for _, d := range described {
		topic, minISR, overrides := topics[d.Name], 1, []string{}
		if err := cmp.Or(refusal(topic.Err, ""), refusal(d.Err, d.ErrMessage)); err != nil {
			return err
		}
		for _, setting := range d.Configs {
			if setting.Source != kmsg.ConfigSourceDefaultConfig {
				overrides = append(overrides, setting.Key+"="+setting.MaybeValue())
			}
			if n, err := strconv.Atoi(setting.MaybeValue()); err == nil && setting.Key == "min.insync.replicas" {
				minISR = n
			}
		}
		if len(filters) == 0 && (!t.withOverrides || len(overrides) > 0) {
			t.printf("Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n", d.Name,
				base64.RawURLEncoding.EncodeToString(topic.ID[:]), len(topic.Partitions),
				factor(topic.Partitions[0]), strings.Join(overrides, ","))
		}
		for _, p := range topic.Partitions.Sorted() {
			state := partitionState{p, factor(p), minISR}
			if len(filters) == 0 && !t.withOverrides ||
				slices.ContainsFunc(filters, func(name string) bool { return partitionFilters[name](state) }) {
				t.printf("\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s\tElr: N/A\tLastKnownElr: N/A\n",
					d.Name, p.Partition,
					strings.Replace(brokerList(p.Leader), "-1", "none", 1), brokerList(p.Replicas...), brokerList(p.ISR...))
			}
		}
	}
	return nil
}

func brokerList(ids ...int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",")
}

// offsets is kafka-get-offsets.
func (c *call) offsets(ctx context.Context) error {
	to := c.connectionFlags()
	pattern := c.flags.String("topic", "", "regular `EXPRESSION` for the topics")
	at := c.flags.String("time", "latest", "earliest (-2) or latest (-1)")
	c.aliases(map[string]string{"broker-list": "bootstrap-server"})
	if err := c.parse(); err != nil {
		return err
	}
	earliest := *at == "earliest" || *at == "-2"
	if !earliest && *at != "latest" && *at != "-1" {
		return c.unsupported("--time is %q, want earliest or latest", *at)
	}
	return c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) error {
		topics, err := matchingTopics(ctx, admin, *pattern, false)
		if err != nil || len(topics) == 0 {
			return cmp.Or[error](err, exit.Failed("`kafka-topics --list` shows the existing topics",
				"Could not match any topic-partitions with the specified filters"))
		}
		list := admin.ListEndOffsets
		if earliest {
			list = admin.ListStartOffsets
		}
		listed, err := list(ctx, topics.Names()...)
		if err := cmp.Or(err, listed.Error()); err != nil {
			return err
		}
		for _, o := range listed.Offsets().Sorted() {
			c.printf("%s:%d:%d\n", o.Topic, o.Partition, o.At)
		}
		return nil
	})
}
