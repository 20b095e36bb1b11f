package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/sleep"
)

// The kinds of a Finding, the most serious first.
const (
	Blocks  = "blocks"
	ByHand  = "by hand"
	Differs = "differs"
)

const (
	// transactionAgeMax is Kafka's default transaction.max.timeout.ms. An older transaction probably hangs.
	transactionAgeMax = 15 * time.Minute
	// requestBytesDefault is the default of socket.request.max.bytes, here and in Kafka. It bounds a copied batch.
	requestBytesDefault = 100 << 20
)

// Check describes the source, and what stands in the way of a move.
type Check struct {
	// Server names the software. Topics, Partitions and SizeBytes cover the selected topics, without their followers.
	Server     string `json:"server"`
	Brokers    int    `json:"brokers"`
	Topics     int    `json:"topics"`
	Partitions int    `json:"partitions"`
	// SizeBytes is nil if the source does not report it.
	SizeBytes *int64    `json:"size_bytes"`
	Groups    int       `json:"groups"`
	Findings  []Finding `json:"findings"`
}

// Finding is one line of a Check.
type Finding struct {
	Kind string `json:"kind"`
	Text string `json:"text"`
}

func (c *Check) add(kind, format string, args ...any) {
	c.Findings = append(c.Findings, Finding{kind, fmt.Sprintf(format, args...)})
}

// Check reads the source. What it cannot read is a finding. Only each request has a time limit, because it reads a
// batch of every partition.
func (s *Source) Check(ctx context.Context, selector fsm.MirrorSelector) Check {
	topics, err := s.Topics(ctx, nil) // it also lists the brokers
	c := Check{Server: s.server(ctx), Brokers: len(s.Brokers()), Findings: []Finding{}}
	if err != nil {
		c.add(Blocks, "cannot list the topics: %v", err)
	}
	names := c.selectTopics(topics, selector)
	if err == nil && len(names) == 0 {
		c.add(Blocks, "the login sees no topic to copy; a source hides the topics that it may not read, so grant it Read")
	}
	s.checkLogs(ctx, &c, names)
	s.checkConfigs(ctx, &c, names, s.checkBroker(ctx, &c))
	s.checkGroups(ctx, &c)
	s.checkSecurity(ctx, &c)
	slices.SortStableFunc(c.Findings, func(a, b Finding) int { return cmp.Compare(a.Kind, b.Kind) })
	return c
}

// selectTopics counts the topics that a mirror would copy, and checks their names. It returns them sorted.
func (c *Check) selectTopics(topics map[string]source.Topic, selector fsm.MirrorSelector) (names []string) {
	twins := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if topics[name].Internal || !selector.Topic(name) {
			continue
		}
		normal := strings.ReplaceAll(name, ".", "_")
		if err := fsm.CheckTopicName(name); err != nil {
			c.add(Blocks, "%v; leave it out with --exclude-topics", err)
		} else if twin, taken := twins[normal]; taken {
			c.add(Blocks, "the names %s and %s differ only in '.' and '_'; leave one out with --exclude-topics", twin, name)
		}
		twins[normal], names = name, append(names, name)
		c.Topics, c.Partitions = c.Topics+1, c.Partitions+len(topics[name].Partitions)
	}
	return names
}

func (s *Source) server(ctx context.Context) string {
	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "skiff", ClientSoftwareVersion: "1"}
	if resp, err := req.RequestWith(ctx, s.Kafka); err == nil { // package source cannot read its tagged fields
		has := func(name string) bool {
			return slices.ContainsFunc(resp.SupportedFeatures, func(f kmsg.ApiVersionsResponseSupportedFeature) bool {
				return f.Name == name
			})
		}
		switch {
		case has(fsm.FeatureVersion):
			return "Skiff"
		case slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
			return k.ApiKey == kmsg.LeaderAndISR.Int16()
		}):
			return "Kafka with ZooKeeper"
		case has("metadata.version"):
			return "Kafka with KRaft"
		}
	}
	return "Kafka or a compatible server"
}

// checkLogs reads the first batch of each partition, and the one at which an open transaction would stop the copy.
func (s *Source) checkLogs(ctx context.Context, c *Check, names []string) {
	logs, err := s.Describe(ctx, names)
	if err != nil {
		c.add(Blocks, "cannot read the offsets of %v", err)
		return
	}
	if size, known := s.size(ctx, names); known {
		c.SizeBytes = &size
	}
	type failure struct {
		Log
		err error
	}
	failures, _ := eachLog(ctx, flatten(logs), func(ctx context.Context, g Log) (*failure, error) { // it never fails
		f, err := s.side(g, 1).Read(ctx, g.Start)
		if err == nil {
			_, err = committed.Prepare(f, g.Start)
		}
		if err = cmp.Or(err, s.checkTransaction(ctx, g)); err == nil {
			return nil, nil
		}
		return &failure{g, err}, nil
	})
	var denied, old []string
	for _, f := range failures {
		switch {
		case errors.Is(f.err, kerr.TopicAuthorizationFailed):
			denied = append(denied, f.Topic)
		case errors.Is(f.err, recordbatch.ErrUnsupportedMagic):
			old = append(old, f.Topic)
		default:
			c.add(Blocks, "%s: %v", f.ID(), f.err)
		}
	}
	c.addAbout(Blocks, denied, "the login may not read %s; grant it Read")
	c.addAbout(Blocks, old, "the format v0 or v1 is in %s; move those records with `skiff topic consume` and `produce`")
}

// addAbout adds one finding for all the topics, if there are any. They must be sorted.
func (c *Check) addAbout(kind string, topics []string, format string, args ...any) {
	if topics = slices.Compact(topics); len(topics) > 0 {
		c.add(kind, format, append(args, fmt.Sprintf("%s (%s)", human.Count(len(topics), "topic"), human.List(topics)))...)
	}
}

// checkTransaction fails if the record at the last stable offset is old. A producer chooses that timestamp, so the
// offset must also stay where it is for a moment.
func (s *Source) checkTransaction(ctx context.Context, g Log) error {
	if g.Stable == g.High {
		return nil
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = g.Number, g.Stable, 1
	answer, err := s.Request(ctx, g.Leader, &kmsg.FetchRequest{
		Version: 11, ReplicaID: -1, MaxBytes: 1, SessionEpoch: -1,
		Topics: []kmsg.FetchRequestTopic{{Topic: g.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}},
	})
	if err != nil {
		return err
	}
	var first recordbatch.Header
	if t := answer.(*kmsg.FetchResponse).Topics; len(t) > 0 && len(t[0].Partitions) > 0 {
		first, _ = recordbatch.Parse(t[0].Partitions[0].RecordBatches) // without a batch, its age is unknown
	}
	age := time.Since(time.UnixMilli(first.MaxTimestamp))
	if first.MaxTimestamp <= 0 || age < transactionAgeMax || !sleep.For(ctx, time.Second) {
		return nil
	}
	later := g
	if err := s.refresh(ctx, &later); err != nil || later.Stable != g.Stable {
		return err
	}
	return fmt.Errorf("a transaction is open whose first record is %s old, so copying would stop at offset %d",
		human.Duration(age), g.Stable)
}

// checkBroker reads the configs of one broker, if the login may. It returns the largest request that the broker takes.
func (s *Source) checkBroker(ctx context.Context, c *Check) (requestBytes int64) {
	requestBytes = 1 << 31
	brokers, _ := s.Admin.DescribeBrokerConfigs(ctx, s.Brokers()[:min(c.Brokers, 1)]...) // they only add detail
	for _, b := range brokers {
		for _, config := range b.Configs {
			switch value := config.MaybeValue(); config.Key {
			case "socket.request.max.bytes":
				requestBytes, _ = strconv.ParseInt(value, 10, 64) // Kafka has checked it
			case "super.users", "allow.everyone.if.no.acl.found":
				if config.Sensitive || value != "" && value != "false" {
					c.add(Differs, "the source's brokers set %s=%s, which no ACL shows; decide on it for each node here",
						config.Key, cmp.Or(value, "(hidden)"))
				}
			}
		}
	}
	return requestBytes
}

func (s *Source) checkConfigs(ctx context.Context, c *Check, names []string, requestBytes int64) {
	configs, err := s.Configs(ctx, names)
	if err != nil {
		c.add(Blocks, "cannot read the configs of the topics: %v", err)
	}
	var hidden, large, tiered []string
	leftOut, raised := map[string][]string{}, map[string][]string{}
	for _, name := range names {
		values := configs[name].Values
		if configs[name].Err != nil {
			hidden = append(hidden, name)
		}
		if n, _ := strconv.ParseInt(values[topicconfig.MaxMessageBytes], 10, 64); min(n, requestBytes) > requestBytesDefault {
			large = append(large, name)
		}
		if values["remote.storage.enable"] == "true" {
			tiered = append(tiered, name)
		}
		t := topicconfig.FromSource(values, func(key string) string { k, _ := topicconfig.Lookup(key); return k.Default })
		for _, key := range t.LeftOut {
			leftOut[key] = append(leftOut[key], name)
		}
		for _, key := range t.Raised {
			raised[key] = append(raised[key], name)
		}
	}
	c.addAbout(Blocks, hidden, "cannot read the configs of %s; grant the login DescribeConfigs")
	c.addAbout(ByHand, large, "max.message.bytes allows batches above 100 MiB in %s; raise socket.request.max.bytes here")
	c.addAbout(Differs, tiered, "the tiered records of %s are not in the size above, and are copied to the brokers' disks")
	for _, key := range slices.Sorted(maps.Keys(leftOut)) {
		c.addAbout(Differs, leftOut[key], "%s is left out of %s, because Skiff lacks that key or value", key)
	}
	for _, key := range slices.Sorted(maps.Keys(raised)) {
		c.addAbout(Differs, raised[key], "%s is raised to Skiff's minimum in %s", key)
	}
}

func (s *Source) checkGroups(ctx context.Context, c *Check) {
	groups, err := s.groups(ctx)
	if c.Groups = len(groups); err != nil {
		c.add(Blocks, "%v", err)
	}
	var denied []string
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		if !c.checkGroupType(id, groups[id].GroupType) {
			continue
		} else if found, err := s.GroupOffsets(ctx, groups[id].broker, []string{id}); err != nil {
			c.add(Blocks, "cannot read the offsets of group %s: %v", id, err)
			break
		} else if found[0].ErrorCode == kerr.GroupAuthorizationFailed.Code {
			denied = append(denied, id)
		}
	}
	if len(denied) > 0 {
		c.add(Blocks, "the login may not read the offsets of %s (%s); grant it Describe",
			human.Count(len(denied), "group"), human.List(denied))
	}
}

// checkGroupType reports whether the brokers copy the offsets of a group.
func (c *Check) checkGroupType(id, kind string) bool {
	switch kind {
	case "share":
		c.add(ByHand, "share group %s: Skiff has no share groups; use a consumer group, and set its offsets here", id)
	case "streams":
		c.add(ByHand, "streams group %s: Skiff has no streams groups; start it here with group.protocol=classic", id)
	}
	return kind != "share"
}

// checkSecurity counts what the brokers do not copy.
func (s *Source) checkSecurity(ctx context.Context, c *Check) {
	acls, err := s.acls(ctx)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		c.add(ByHand, "the login may not describe the cluster, so the source may hide topics and groups from it")
	}
	c.count(len(acls), "ACL", "run `skiff mirror sync --acls`", err)
	quotas := map[fsm.QuotaEntity]map[string]float64{}
	_, err = s.readQuotas(ctx, quotas)
	c.count(len(quotas), "quota", "run `skiff mirror sync --quotas`", err)

	for _, req := range []kmsg.Request{
		&kmsg.DescribeUserSCRAMCredentialsRequest{}, &kmsg.DescribeDelegationTokenRequest{Version: 1},
		&kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}},
	} {
		resp, err := s.Request(ctx, source.AnyBroker, req)
		c.countListed(cmp.Or(resp, req.ResponseKind()), err)
	}
}

// countListed counts the objects of a response, which is empty after an error.
func (c *Check) countListed(resp kmsg.Response, err error) {
	switch r := resp.(type) {
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		c.count(len(r.Results), "SCRAM user", "the source does not give out their keys; run `skiff user set` for each",
			cmp.Or(err, kerr.ErrorForCode(r.ErrorCode)))
	case *kmsg.DescribeDelegationTokenResponse:
		if r.ErrorCode != kerr.DelegationTokenAuthDisabled.Code && r.ErrorCode != kerr.DelegationTokenRequestNotAllowed.Code {
			c.count(len(r.TokenDetails), "delegation token", "create new ones here", cmp.Or(err, kerr.ErrorForCode(r.ErrorCode)))
		}
	case *kmsg.ListConfigResourcesResponse:
		if r.Version > 0 && !errors.Is(err, kerr.UnsupportedVersion) { // version 0 lists client metrics
			c.count(len(r.ConfigResources), "group config", "copy them with `skiff export --kind groups` and `skiff apply`",
				cmp.Or(err, kerr.ErrorForCode(r.ErrorCode)))
		}
	}
}

// count adds a finding about n objects, or about the error of listing them.
func (c *Check) count(n int, noun, next string, err error) {
	switch {
	case errors.Is(err, kerr.SecurityDisabled):
	case errors.Is(err, kerr.UnsupportedVersion):
		c.add(ByHand, "the source is too old to list its %ss; look for them in ZooKeeper", noun)
	case err != nil:
		c.add(ByHand, "cannot list the %ss: %v", noun, err)
	case n > 0:
		c.add(ByHand, "%s: %s", human.Count(n, noun), next)
	}
}
