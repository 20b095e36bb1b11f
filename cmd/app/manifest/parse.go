package manifest

import (
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// defaultName stands for the default user, client id or IP address of a quota, as in Kafka's tools.
const defaultName = "<default>"

var (
	// quotaKeys maps the keys of a quota's entry to Kafka's entity types.
	quotaKeys = map[string]string{"user": "user", "client_id": "client-id", "ip": "ip"}
	limitKeys = []string{
		fsm.ProducerByteRate, fsm.ConsumerByteRate, fsm.RequestPercentage, fsm.ControllerMutationRate,
		fsm.ConnectionCreationRate,
	}
	mechanisms = []string{fsm.ScramSHA256.String(), fsm.ScramSHA512.String()}
)

func (p *parser) document(n *yaml.Node) {
	doc := p.fields(n, append([]string{"scope", "as_of"}, AllKinds...)...)
	p.scoped, p.undo = nil, false
	if doc.values["as_of"] != nil {
		p.m.AsOf, p.undo = new(p.number(doc, "as_of", 0, math.MaxInt64)), true
	}
	if doc.values["scope"] != nil {
		p.scope(doc)
	} else if p.m.Unscoped == "" {
		p.m.Unscoped = p.at(n)
	}
	readers := map[Kind]func(*yaml.Node){
		Cluster: p.cluster, Brokers: p.broker, Topics: p.topic, Groups: p.group, Users: p.user,
		ACLs: p.acl, Quotas: p.quota,
	}
	sections := 0
	for _, k := range AllKinds {
		section := doc.values[k]
		if section == nil {
			continue
		}
		sections++
		if !slices.Contains(p.m.Kinds, k) {
			p.m.Kinds = append(p.m.Kinds, k)
		}
		if k == Cluster && (section.Kind != yaml.SequenceNode || len(section.Content) > 0) {
			p.cluster(section) // there is only one, so it needs no list
			continue
		}
		for _, item := range p.list(section) {
			readers[k](item)
		}
	}
	p.m.Undo, p.m.OnlyUndo = p.m.Undo || p.undo, p.m.OnlyUndo && p.undo
	if sections == 0 {
		p.fail(n, "the document lists nothing; expected at least one of %s", join(AllKinds))
	}
}

// scope requires a section for each of its kinds. Otherwise a lost section would make --prune remove all of that kind.
func (p *parser) scope(doc entry) {
	e := p.fields(doc.values["scope"], "kinds", "prefix")
	var kinds []string
	for _, n := range p.list(e.values["kinds"]) {
		kinds = append(kinds, p.scalar(n))
	}
	s, err := NewScope(kinds, p.text(e, "prefix"))
	if len(kinds) == 0 {
		p.fail(e.node, "the scope needs a list of kinds, such as [topics, acls]")
	} else if err != nil {
		p.fail(e.node, "%v", err)
	}
	for _, k := range s.Kinds {
		if doc.values[k] == nil {
			p.fail(e.node, "the scope has the kind %s, but the file has no such section; write `%[1]s: []` if there are none", k)
		}
	}
	p.m.Scopes, p.scoped = append(p.m.Scopes, s), &s
}

func (p *parser) configs(e entry, r fsm.ConfigResource) {
	p.claim(e.node, r)
	configs := map[string]string{}
	for _, config := range p.pairs(e.values["configs"]) {
		name, text := p.scalar(config.key), p.value(config.value)
		if err := CheckConfig(r, name, text); err != nil {
			p.fail(config.key, "%s: %v", r, err)
		}
		configs[name] = text
	}
	if err := topicconfig.ValidateTogether(configs); err != nil {
		p.fail(e.node, "%s: %v", r, err)
	}
	p.m.Configs[r] = configs
}

func (p *parser) cluster(n *yaml.Node) { p.configs(p.fields(n, "configs"), fsm.BrokerResource("")) }

func (p *parser) broker(n *yaml.Node) {
	e := p.fields(n, "id", "configs")
	p.required(e, "id")
	p.configs(e, fsm.BrokerResource(strconv.FormatInt(p.number(e, "id", 0, math.MaxInt32), 10)))
}

func (p *parser) group(n *yaml.Node) {
	e := p.fields(n, "name", "configs")
	p.configs(e, fsm.GroupResource(p.required(e, "name")))
}

func (p *parser) topic(n *yaml.Node) {
	e := p.fields(n, "name", "id", "state", "partitions", "replication_factor", "configs")
	name := p.required(e, "name")
	if err := fsm.CheckTopicName(name); err != nil {
		p.fail(n, "%v", err)
	} else if fsm.IsInternalTopic(name) {
		p.fail(n, "%s is an internal topic, which Skiff manages; remove it from the file", name)
	}
	t := Topic{
		Partitions:        int32(p.number(e, "partitions", 1, math.MaxInt32)),
		ReplicationFactor: int32(p.number(e, "replication_factor", 1, math.MaxInt16)),
		Absent:            p.word(e, "state", "present", "absent") == "absent",
	}
	if id := p.text(e, "id"); id != "" {
		var err error
		p.undo = true
		if t.ID, err = fsm.ParseUUID(id); err != nil || t.ID.IsZero() {
			p.fail(e.values["id"], "%.60q is not a topic id; only an export with --as-of has this key", id)
		}
	}
	p.configs(e, fsm.TopicResource(name))
	p.m.Topics[name] = t
}

func (p *parser) user(n *yaml.Node) {
	e := p.fields(n, "name", "mechanism", "password_file", "password_env")
	name := UserName(p.required(e, "name"))
	u := User{
		Mechanism:    fsm.ScramMechanism(1 + slices.Index(mechanisms, p.word(e, "mechanism", mechanisms...))),
		PasswordFile: p.text(e, "password_file"), PasswordEnv: p.text(e, "password_env"),
	}
	if u.PasswordFile != "" && u.PasswordEnv != "" {
		p.fail(n, "%s has password_file and password_env; expected only one", name)
	}
	if u.PasswordFile != "" && !filepath.IsAbs(u.PasswordFile) {
		u.PasswordFile = filepath.Join(p.dir, u.PasswordFile)
	}
	p.claim(n, name)
	p.m.Users[name] = u
}

func (p *parser) quota(n *yaml.Node) {
	e := p.fields(n, "user", "client_id", "ip", "limits")
	var parts []*metadatav1.QuotaEntity
	for _, key := range slices.Sorted(maps.Keys(quotaKeys)) {
		switch name := p.text(e, key); name {
		case "":
		case defaultName:
			parts = append(parts, &metadatav1.QuotaEntity{Type: quotaKeys[key]})
		default:
			parts = append(parts, &metadatav1.QuotaEntity{Type: quotaKeys[key], Name: &name})
		}
	}
	entity, err := fsm.QuotaEntityFromProto(parts)
	if err != nil {
		p.fail(n, "invalid quota: %v", err)
	}
	limits, listed := map[string]float64{}, p.fields(e.values["limits"], limitKeys...)
	for _, key := range limitKeys {
		if text := p.text(listed, key); text != "" {
			limits[key], err = strconv.ParseFloat(text, 64)
			if err != nil || !(limits[key] > 0) { // also for NaN
				p.fail(listed.values[key], "%s is %.60q; expected a number above 0", key, text)
			}
		}
	}
	p.claim(n, entity)
	p.m.Quotas[entity] = limits
}
