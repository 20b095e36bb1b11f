package config

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestDescribeAndHasRevealNoSecret(t *testing.T) {
	settings := []Setting{
		flagged("sasl.oauthbearer.jwks.endpoint.url", "https://user:hush@idp/keys"), flagged("super.users", "User:hush"),
		flagged("listener.name.a.sasl.oauthbearer.jwks.endpoint.url", "https://idp/keys?key=hush"),
		flagged("listener.name.a.plain.sasl.jaas.config", "hush"),
	}
	for _, k := range Keys(RoleBroker) {
		if k.Secret {
			settings = append(settings, flagged(k.Name, "hush"))
		}
	}
	// The synonyms of this plain URL include the general one.
	v, err := Load(RoleBroker,
		brokerFlags(append(settings, flagged("listener.name.b.sasl.oauthbearer.jwks.endpoint.url", "https://plain"))...))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := json.Marshal(v.Describe(nil)); err != nil ||
		strings.Contains(string(text), "hush") || !strings.Contains(string(text), "https://plain") {
		t.Errorf("described %s, error %v", text, err)
	}
	for _, s := range settings {
		if v.Has(s.Key, s.Value) != strings.HasPrefix(s.Key, "ssl.") || v.Has(s.Key, "other") {
			t.Errorf("%s: only the right secret of a TLS store may match", s.Key)
		}
	}
}

func TestAcceptedValuesAreNotSilentlyIgnored(t *testing.T) {
	b, err := LoadBroker(brokerFlags(flagged("log.message.timestamp.type", "logappendtime"),
		flagged("controlled.shutdown.timeout.ms", "0"),
		flagged("group.coordinator.rebalance.protocols", "classic,streams")))
	if err != nil {
		t.Fatal(err)
	}
	if got := b.Values.text("log.message.timestamp.type"); got != "LogAppendTime" {
		t.Errorf("the timestamp type is %q", got)
	}
	if b.ControlledShutdownTimeout != time.Nanosecond {
		t.Errorf("the shutdown timeout is %s; 0 selects the default", b.ControlledShutdownTimeout)
	}
	if !strings.Contains(strings.Join(b.Warnings, "\n"), "streams, which has no effect") {
		t.Errorf("warnings: %q", b.Warnings)
	}
}
