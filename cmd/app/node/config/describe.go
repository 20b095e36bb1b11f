package config

import (
	"cmp"
	"crypto/subtle"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Describe returns the entries of DescribeConfigs for the keys that only a restart of this process can change.
// effective has the values that the process derives, and uses instead of the configured ones.
func (v *Values) Describe(effective map[string]string) (entries []kmsg.DescribeConfigsResponseResourceConfig) {
	for _, value := range v.All() {
		k := value.Key
		if _, dynamic := topicconfig.LookupServer(k.Name); dynamic || k.appliedBy == v.role.other() {
			continue
		}
		c := kmsg.DescribeConfigsResponseResourceConfig{
			ReadOnly: true, IsDefault: !v.given(k.Name),
			Source: kmsg.ConfigSourceStaticBrokerConfig, IsSensitive: value.sensitive(),
			ConfigType:    kmsg.ConfigType(cmp.Or(k.kind.typ, topicconfig.TypeString)),
			Documentation: &k.Doc, ConfigSynonyms: v.synonyms(value),
		}
		if c.IsDefault {
			c.Source = kmsg.ConfigSourceDefaultConfig
		}
		switch text, derived := effective[k.Name]; {
		case c.IsSensitive:
			c.ConfigType = kmsg.ConfigTypePassword
		case derived:
			c.Value = &text
		case value.Text != "" || !c.IsDefault || k.kind.typ == topicconfig.TypeList:
			c.Value = &value.Text
		}
		for _, c.Name = range append([]string{k.Name}, k.aliases...) {
			entries = append(entries, c)
		}
	}
	return entries
}

// sensitive reports whether clients must not see the value. Kafka hides super.users too.
func (v Value) sensitive() bool {
	return v.Key.Secret || v.Shown() != v.Text || v.Key.Name == "super.users"
}

// synonyms returns a value and those that it overrides, highest precedence first (KIP-226).
func (v *Values) synonyms(value Value) (list []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) {
	k := value.Key
	if v.given(k.Name) {
		list = append(list,
			kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: k.Name, Source: kmsg.ConfigSourceStaticBrokerConfig})
		if !value.sensitive() {
			list[0].Value = &value.Text
		}
	}
	if k.general != "" {
		return append(list, v.synonyms(v.get(k.general))...)
	}
	if text := k.defaultFor(v.role); text != "" {
		list = append(list, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: k.Name, Value: &text, Source: kmsg.ConfigSourceDefaultConfig})
	}
	return list
}

// Has reports whether a key already has this value. A listener inherits the value of the key without its prefix.
//
// A client can use the result to test a guess.
// Kafka allows that for the secrets of TLS stores, and no others match here.
func (v *Values) Has(name, text string) bool {
	k, known := LookupKey(name)
	if !known {
		return false
	}
	general := cmp.Or(k.general, k.Name)
	value := v.values[cmp.Or(v.scoped[FoldKey(name)], general)]
	if store, isType := strings.CutSuffix(name, "store.type"); isType && value.Text == "" { // it is detected from the file
		return k.kind.ok(text) && !v.Has(store+"store.location", "")
	}
	return (!value.sensitive() || strings.HasPrefix(general, "ssl.")) &&
		subtle.ConstantTimeCompare([]byte(value.Text), []byte(text)) == 1
}
