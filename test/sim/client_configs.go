package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
)

// newTuner returns an operator that changes topic, broker and cluster configs.
func (s *Sim) newTuner(p proc) *operator {
	o := &operator{proc: p, s: s, think: s.opt.Configs}
	o.next = func() (modelledRequest, func(fsm.UUID) *active.Op) {
		t := s.randomTuning()
		return t, opOf(s, s.plant.alterConfigs, t.req, o.name, "AlterConfigs")
	}
	return o
}

// configRequest is a request that alters the configs of distinct resources.
type configRequest struct {
	req *controllerv1.AlterConfigsRequest
}

func (t *configRequest) String() string {
	text := ""
	for _, r := range t.req.GetResources() {
		text += fmt.Sprintf("%d %q ", r.GetType(), r.GetName())
		for _, ch := range r.GetChanges() {
			text += fmt.Sprintf("%s %s=%s ", ch.GetOperation(), ch.GetKey(), ch.GetValue())
		}
	}
	return text
}

// kinds of resources, as Kafka numbers them.
const (
	ofTopic  = int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC)
	ofBroker = int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER)
)

// knob is a config key with values to try. good reports whether a value is valid.
type knob struct {
	topic, server string
	values        []string
	good          func(string) bool
	list          string // the default if the key is a list, else ""
}

func wholeFrom(least int64) func(string) bool {
	return func(v string) bool {
		n, err := strconv.ParseInt(v, 10, 64)
		return err == nil && n >= least
	}
}

var knobs = []knob{
	{topic: keyMinISR, server: keyMinISR, values: []string{"1", "2", "2", "3", "0", "two"}, good: wholeFrom(1)},
	{topic: keyMinISR, server: keyMinISR, values: []string{"1", "2", "2", "3"}, good: wholeFrom(1)},
	{topic: keyUnclean, server: keyUnclean, values: []string{"true", "false", "perhaps"}, good: func(v string) bool {
		return v == "true" || v == "false"
	}},
	{topic: "retention.ms", server: "log.retention.ms", values: []string{"-1", "60000", "-2", "long"}, good: wholeFrom(-1)},
	{topic: "cleanup.policy", server: "log.cleanup.policy",
		values: []string{"delete", "shred", ""}, good: func(v string) bool {
			return v == "delete" || v == ""
		}, list: "delete"},
	{topic: "no.such.key", server: "no.such.key", values: []string{"1"}, good: func(string) bool { return false }},
}

// randomTuning returns a random request.
func (s *Sim) randomTuning() *configRequest {
	req := &controllerv1.AlterConfigsRequest{}
	for range 1 + s.rnd.IntN(2) {
		r := &controllerv1.AlterConfigsResource{Type: ofTopic, Name: s.randomTopic(), Replace: s.rnd.IntN(8) == 0}
		if s.rnd.IntN(3) == 0 {
			names := []string{clusterConfigs, clusterConfigs, strconv.Itoa(1 + s.rnd.IntN(len(s.brokers))), "99", "first"}
			r.Type, r.Name = ofBroker, names[s.rnd.IntN(len(names))]
		}
		if slices.ContainsFunc(req.GetResources(), func(o *controllerv1.AlterConfigsResource) bool {
			return o.GetType() == r.GetType() && o.GetName() == r.GetName()
		}) {
			continue
		}
		for range 1 + s.rnd.IntN(2) {
			if ch := s.randomChange(r.GetType(), r.GetName()); !slices.ContainsFunc(r.GetChanges(),
				func(o *controllerv1.ConfigChange) bool { return o.GetKey() == ch.GetKey() }) {
				r.Changes = append(r.Changes, ch)
			}
		}
		req.Resources = append(req.Resources, r)
	}
	return &configRequest{req}
}

// randomTopic returns a topic of the producers or of the admin clients.
func (s *Sim) randomTopic() string {
	if s.rnd.IntN(2) == 0 {
		return fmt.Sprintf("data%d", 1+s.rnd.IntN(s.opt.DataTopics))
	}
	return s.names[s.rnd.IntN(len(s.names))].name
}

func (s *Sim) randomChange(kind int32, name string) *controllerv1.ConfigChange {
	k := knobs[s.rnd.IntN(len(knobs))]
	ch := &controllerv1.ConfigChange{Key: k.topic, Value: proto.String(k.values[s.rnd.IntN(len(k.values))])}
	if kind == ofBroker {
		ch.Key = k.server
	}
	ch.Operation = controllerv1.ConfigOperation_CONFIG_OPERATION_SET
	switch s.rnd.IntN(8) {
	case 0, 1:
		ch.Operation, ch.Value = controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE, nil
	case 2:
		ch.Operation = controllerv1.ConfigOperation_CONFIG_OPERATION_APPEND
	case 3:
		ch.Operation = controllerv1.ConfigOperation_CONFIG_OPERATION_SUBTRACT
	case 4:
		if s.rnd.IntN(4) == 0 {
			ch.Value = nil
		}
	}
	written := kind == ofBroker || strings.HasPrefix(name, "data")
	if k.topic == keyUnclean && written && !s.opt.Unclean && ch.GetValue() == "true" {
		ch.Value = proto.String("false")
	}
	return ch
}

// expect predicts the result of each resource independently.
func (t *configRequest) expect(c *checker) (answer string, writes bool) {
	for _, r := range t.req.GetResources() {
		now, code := c.tuned(r)
		answer += word(code) + " "
		writes = writes ||
			code == controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED && !maps.Equal(now, c.settings.now[resourceOf(r)])
	}
	return answer, writes
}

func (t *configRequest) answered(out active.Outcome) string {
	resp, _ := out.Reply.(*controllerv1.AlterConfigsResponse)
	return codes(resp.GetResources())
}

// plan predicts the configs of each resource.
func (t *configRequest) plan(c *checker) func() string {
	want := map[fsm.ConfigResource]map[string]string{}
	for _, r := range t.req.GetResources() {
		now, code := c.tuned(r)
		if code != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
			now = c.settings.now[resourceOf(r)]
		}
		want[resourceOf(r)] = now
	}
	return func() string {
		for r, values := range want {
			if has := c.settings.now[r]; !maps.Equal(has, values) {
				return fmt.Sprintf("%s has %v and should have %v", r, has, values)
			}
		}
		return ""
	}
}

func resourceOf(r *controllerv1.AlterConfigsResource) fsm.ConfigResource {
	return fsm.ConfigResource{Type: metadatav1.ConfigResourceType(r.GetType()), Name: r.GetName()}
}

// tuned returns the expected configs of a resource, or the expected error.
func (c *checker) tuned(r *controllerv1.AlterConfigsResource) (map[string]string, controllerv1.ErrorCode) {
	was := c.settings.now[resourceOf(r)]
	if code := c.findResource(r); code != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return was, code
	}
	now := map[string]string{}
	if !r.GetReplace() {
		maps.Copy(now, was)
	}
	for _, ch := range r.GetChanges() {
		if code := applyKnob(now, r.GetType(), ch); code != controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
			return was, code
		}
	}
	for _, key := range slices.Sorted(maps.Keys(now)) {
		bad := !findKnob(r.GetType(), key).good(now[key])
		single := r.GetType() == ofBroker && r.GetName() != clusterConfigs
		if bad && r.GetType() == ofTopic || single && (key == keyUnclean || key == keyMinISR) {
			return was, controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
		}
		if bad {
			return was, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
		}
	}
	if r.GetType() == ofTopic && now[keyMinISR] != was[keyMinISR] && c.exceedsFactor(r.GetName(), now[keyMinISR]) {
		return was, controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
	}
	_, had := was[keyMinISR]
	if _, has := now[keyMinISR]; had && !has && r.GetType() == ofBroker && r.GetName() == clusterConfigs {
		return was, controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
	}
	return now, controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// exceedsFactor reports whether a partition of the topic has fewer replicas than minISR, without those being removed.
// A value up to the cluster's does not count.
func (c *checker) exceedsFactor(topic, minISR string) bool {
	n, err := strconv.Atoi(minISR)
	if inherited, _ := strconv.Atoi(c.settings.now[fsm.BrokerResource(clusterConfigs)][keyMinISR]); n <= inherited {
		return false
	}
	for id, t := range c.parts {
		if err == nil && id.Topic == c.topics[topic] && n > len(t.replicas)-len(t.removing) {
			return true
		}
	}
	return false
}

func (c *checker) findResource(r *controllerv1.AlterConfigsResource) controllerv1.ErrorCode {
	if r.GetType() == ofTopic {
		if _, ok := c.topics[r.GetName()]; !ok {
			return controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION
		}
		return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
	}
	if id, err := strconv.Atoi(r.GetName()); r.GetName() != clusterConfigs && (err != nil || !c.registered[int32(id)]) { //nolint:gosec // two digits
		return controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// findKnob looks up a key. An unknown key accepts no value.
func findKnob(kind int32, key string) knob {
	for _, k := range knobs {
		if kind == ofTopic && k.topic == key || kind == ofBroker && k.server == key {
			return k
		}
	}
	return knobs[len(knobs)-1]
}

// applyKnob applies one change. List values in the simulator have at most one item.
func applyKnob(now map[string]string, kind int32, ch *controllerv1.ConfigChange) controllerv1.ErrorCode {
	key, k := ch.GetKey(), findKnob(kind, ch.GetKey())
	switch op := ch.GetOperation(); {
	case op == controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE:
		delete(now, key)
	case ch.Value == nil:
		return controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	case op == controllerv1.ConfigOperation_CONFIG_OPERATION_SET:
		now[key] = ch.GetValue()
	case k.list == "":
		return controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
	default:
		value, ok := now[key]
		if !ok {
			value = k.list
		}
		now[key] = changedList(value, ch.GetValue(), op == controllerv1.ConfigOperation_CONFIG_OPERATION_APPEND)
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

// changedList adds member to list, or removes it. The input list has at most one item.
func changedList(list, member string, add bool) string {
	switch {
	case member == "" || add && list == member:
		return list
	case add && list == "":
		return member
	case add:
		return list + "," + member
	case list == member:
		return ""
	}
	return list
}
