package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// DescribeConfigs, key 32, versions 0 to 4: returns the effective configs of a resource. Each value comes with its
// source and, on request, the values that it overrides (synonyms). A null key list selects:
//
//   - for a topic, all of Kafka's topic configs; the documentation marks those that have no effect in Skiff;
//   - for this broker, every config that it applies; other brokers must be queried directly;
//   - for the cluster default (an empty broker name), the configs that are set;
//   - for a group, the configs of KIP-848; the group need not exist;
//   - for loggers and client metrics, nothing.
var describeConfigsAPI = api{
	key:        32,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	guard:      guardInHandler("DescribeConfigs on each resource"),
	handle:     handled((*Server).describeConfigs),
}

func (s *Server) describeConfigs(ctx context.Context, c *call, req *kmsg.DescribeConfigsRequest) (kmsg.Response, error) {
	img := s.config.Image()
	if err := c.chargeItems(ctx, s.describedConfigs(img, c, req)); err != nil {
		return nil, err
	}
	resp := newResponse[*kmsg.DescribeConfigsResponse](req)
	d := &configDescriber{
		img: img, static: s.config.Static, self: s.config.NodeID,
		process: s.config.Process, connectionsMax: s.limits.ConnectionsMax,
		documented: req.IncludeDocumentation && req.Version >= 3, synonyms: req.IncludeSynonyms && req.Version >= 1,
	}
	resp.Resources = make([]kmsg.DescribeConfigsResponseResource, 0, len(req.Resources))
	var seen repeats[[2]string]
	for _, r := range req.Resources {
		if seen.skip([2]string{r.ResourceType.String(), r.ResourceName}) {
			continue
		}
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = r.ResourceType, r.ResourceName
		out.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
		out.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
		if code, message := c.authorizeConfigs(authorizer.DescribeConfigs, r.ResourceType, r.ResourceName); code != 0 {
			out.ErrorCode, out.ErrorMessage = code, &message
		} else {
			d.describe(r, &out)
		}
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}

// describedConfigs returns at most how many configs the response has.
func (s *Server) describedConfigs(img *fsm.Image, c *call, req *kmsg.DescribeConfigsRequest) int {
	topics, groups, brokers := 0, 0, 0
	for _, r := range req.Resources {
		switch _, exists := img.TopicByName(r.ResourceName); {
		case r.ResourceType == kmsg.ConfigResourceTypeGroupConfig:
			groups++
		case r.ResourceType == kmsg.ConfigResourceTypeBroker:
			brokers++
		case exists && c.rights.Visible(authorizer.DescribeConfigs, authorizer.Topic(r.ResourceName)):
			topics++
		}
	}
	return min(topics, img.NumTopics()+repeatsMax)*len(topicconfig.Keys()) + groups*len(topicconfig.GroupKeys()) +
		min(brokers, 1+repeatsMax)*(len(topicconfig.ServerKeys())+len(s.config.Process.Configs))
}

// configDescriber describes configs for one request.
type configDescriber struct {
	img     *fsm.Image
	static  topicconfig.Static
	self    int32
	process Process
	// connectionsMax applies while max.connections is not set.
	connectionsMax int
	// documented and synonyms are set if the client requested those fields.
	documented, synonyms bool
}

// describe fills in the configs of one resource, or an error.
func (d *configDescriber) describe(r kmsg.DescribeConfigsRequestResource, out *kmsg.DescribeConfigsResponseResource) {
	fail := func(e *kerr.Error, message string) {
		out.ErrorCode, out.ErrorMessage = e.Code, messageOf(message)
	}
	var lists [][]topicconfig.Value
	switch r.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := fsm.CheckTopicName(r.ResourceName); err != nil {
			fail(kerr.InvalidTopicException, err.Error())
			return
		}
		if _, ok := d.img.TopicByName(r.ResourceName); !ok {
			fail(kerr.UnknownTopicOrPartition, fmt.Sprintf("topic %s does not exist", r.ResourceName))
			return
		}
		for _, k := range topicconfig.Keys() {
			lists = append(lists, topicconfig.Chain(d.img, d.static, r.ResourceName, k))
		}
	case kmsg.ConfigResourceTypeBroker:
		var err string
		if lists, err = d.broker(r.ResourceName); err != "" {
			fail(kerr.InvalidRequest, err)
			return
		}
	default:
		var err string
		if lists, err = d.other(r); err != "" {
			fail(kerr.InvalidRequest, err)
			return
		}
	}
	for _, list := range lists {
		if list[0].Listed() && wants(r, list[0].Key.Name) {
			out.Configs = append(out.Configs, d.config(list))
		}
	}
	if r.ResourceType == kmsg.ConfigResourceTypeBroker && r.ResourceName != "" {
		d.addReadOnly(r, out)
	}
}

// addReadOnly adds the configs of this broker that are not dynamic.
func (d *configDescriber) addReadOnly(r kmsg.DescribeConfigsRequestResource, out *kmsg.DescribeConfigsResponseResource) {
	for _, c := range append(slices.Clone(d.process.Configs), protocolVersionConfig()) {
		if !d.documented {
			c.Documentation = nil
		}
		if !d.synonyms {
			c.ConfigSynonyms = nil
		}
		if wants(r, c.Name) {
			out.Configs = append(out.Configs, c)
		}
	}
	slices.SortFunc(out.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
}

// other returns the configs of a resource that is neither a topic nor a broker. Of these, only groups have any.
func (d *configDescriber) other(r kmsg.DescribeConfigsRequestResource) (lists [][]topicconfig.Value, err string) {
	switch {
	case !hasConfigs(r.ResourceType):
		return nil, fmt.Sprintf("config resource type %d is unknown", r.ResourceType)
	case r.ResourceName == "":
		return nil, fmt.Sprintf("a config resource of type %s needs a name", r.ResourceType)
	case r.ResourceType == kmsg.ConfigResourceTypeGroupConfig:
		for _, k := range topicconfig.GroupKeys() {
			lists = append(lists, topicconfig.GroupChain(d.img, d.static, r.ResourceName, k))
		}
	}
	return lists, ""
}

// wants reports whether the request includes a key.
func wants(r kmsg.DescribeConfigsRequestResource, key string) bool {
	return r.ConfigNames == nil || slices.Contains(r.ConfigNames, key)
}

// protocolVersionKey is the config from which older Kafka UIs read the broker's version. Kafka 4 removed it.
const protocolVersionKey = "inter.broker.protocol.version"

// protocolVersionConfig returns the read-only entry for [protocolVersionKey].
func protocolVersionConfig() kmsg.DescribeConfigsResponseResourceConfig {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value = protocolVersionKey, kmsg.StringPtr(protocolVersion)
	c.Source, c.IsDefault, c.ReadOnly, c.ConfigType = kmsg.ConfigSourceDefaultConfig, true, true, kmsg.ConfigTypeString
	c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	return c
}

// broker returns all dynamic configs of this broker. For an empty name it returns the cluster defaults that are set.
func (d *configDescriber) broker(name string) (lists [][]topicconfig.Value, err string) {
	if name == "" {
		for _, list := range topicconfig.Server(d.img, nil) {
			if list[0].Source == topicconfig.SourceClusterDefault {
				lists = append(lists, list[:1])
			}
		}
		return lists, ""
	}
	if name != strconv.Itoa(int(d.self)) {
		return nil, fmt.Sprintf("broker %d cannot describe the configs of broker %.20q; send the request to that broker",
			d.self, name)
	}
	lists = topicconfig.Server(d.img, d.static.On(d.self))
	for _, list := range lists {
		if v := &list[0]; v.Key.Name == topicconfig.MaxConnections && v.Source == topicconfig.SourceDefault {
			v.Value = strconv.Itoa(d.connectionsMax) // a tool that sends the value back must not lift the limit
		}
	}
	return lists, ""
}

// nullDefaults are broker configs whose default is null in Kafka, because another key supplies the value (for example
// log.retention.hours). Kafka does not list a null default as a synonym.
var nullDefaults = []string{"log.retention.ms", "log.roll.ms", "log.roll.jitter.ms", "log.flush.interval.ms"}

// config builds the entry for one key. list holds the key's values in order of precedence.
func (d *configDescriber) config(list []topicconfig.Value) kmsg.DescribeConfigsResponseResourceConfig {
	v := list[0]
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value = v.Key.Name, kmsg.StringPtr(v.Value)
	c.Source = kmsg.ConfigSource(v.Source)
	c.IsDefault = v.Source == topicconfig.SourceDefault
	c.ConfigType = kmsg.ConfigType(v.Key.Type)
	c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	if d.documented {
		doc := v.Key.Doc
		if v.Key.NoEffect != "" {
			doc += " It has no effect: " + v.Key.NoEffect + "."
		}
		c.Documentation = kmsg.StringPtr(doc)
	}
	if !d.synonyms {
		return c
	}
	for _, v := range list {
		synonym := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
		synonym.Name, synonym.Value, synonym.Source = v.Key.ServerName, kmsg.StringPtr(v.Value), kmsg.ConfigSource(v.Source)
		if v.Source == topicconfig.SourceTopic || v.Source == topicconfig.SourceGroup {
			synonym.Name = v.Key.Name
		}
		if synonym.Name == "" || !v.Listed() ||
			v.Source == topicconfig.SourceDefault && slices.Contains(nullDefaults, synonym.Name) {
			continue // Kafka lists no synonym for this default
		}
		c.ConfigSynonyms = append(c.ConfigSynonyms, synonym)
	}
	return c
}
