package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
)

// UnenforcedKey is the key that lets a process start although it cannot enforce some security settings.
const UnenforcedKey = "unenforced.security"

// protection is a Kafka setting that Skiff cannot enforce. Ignoring it would admit clients that Kafka rejects, or
// remove records that Kafka keeps.
type protection struct {
	// key also matches with the prefix listener.name.NAME.
	key string
	// without lists the values that turn the protection off. An empty value always does.
	without []string
	// lacks describes the consequence of ignoring the setting.
	lacks string
	// instead suggests a similar setting that Skiff enforces, if there is one.
	instead string
}

// kafkaSecurity is the Java package of the classes whose behaviour Skiff has built in.
const kafkaSecurity = "org.apache.kafka.common.security."

var protections = []protection{
	{key: "ssl.engine.factory.class", without: []string{"org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"}, lacks: "the class is not loaded"},
	{key: "principal.builder.class", without: []string{
		"org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
	}, lacks: "the class is not loaded, so users get other names", instead: "set ssl.principal.mapping.rules"},
	{key: "sasl.server.callback.handler.class", lacks: "the class is not loaded, and Skiff's own checks apply",
		instead: "use SCRAM users or sasl.oauthbearer.jwks.endpoint.url", without: []string{
			kafkaSecurity + "plain.internals.PlainServerCallbackHandler", kafkaSecurity +
				"scram.internals.ScramServerCallbackHandler",
			kafkaSecurity + "oauthbearer.OAuthBearerValidatorCallbackHandler", kafkaSecurity +
				"oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
		}},
	{key: "sasl.oauthbearer.jwt.validator.class",
		lacks: "the class is not loaded, and Skiff's own checks apply", without: []string{
			kafkaSecurity + "oauthbearer.DefaultJwtValidator", kafkaSecurity + "oauthbearer.BrokerJwtValidator",
		}},
	{key: "create.topic.policy.class.name", lacks: "the class is not loaded", instead: "set create.topic.policy.max.partitions and the other keys of create.topic.policy"},
	{key: "alter.config.policy.class.name", lacks: "the class is not loaded, and clients may alter all configs"},
	{key: "client.quota.callback.class", lacks: "the class is not loaded, so its quotas do not apply", instead: "use `skiff quota set`"},
	{key: "security.providers", lacks: "the classes are not loaded, and Go's cryptography is used"},
	{key: "ssl.provider", without: []string{"SunJSSE"}, lacks: "the provider is not loaded, and Go's TLS is used"},
	{key: "log.cleaner.enable", without: []string{"true"}, lacks: "compaction runs, and removes old values", instead: "set cleanup.policy or log.cleaner.min.compaction.lag.ms"},
}

// asksFor returns the protection that a setting enables, if any.
func asksFor(s Setting) (protection, bool) {
	for _, p := range protections {
		if s.Key == p.key || strings.HasPrefix(s.Key, ListenerPrefix) && strings.HasSuffix(s.Key, "."+p.key) {
			none := func(value string) bool { return strings.EqualFold(value, s.Value) }
			return p, s.Value != "" && !slices.ContainsFunc(p.without, none)
		}
	}
	return protection{}, false
}

// checkProtections rejects security settings that Skiff cannot enforce, unless unenforced.security=accept.
func (l *layers) checkProtections(v *Values) error {
	if v.word(UnenforcedKey) == "accept" {
		return nil
	}
	last := make(map[string]Setting) // only the value with the highest precedence counts
	for _, s := range l.unused {
		last[s.Key] = s
	}
	var asked []string
	fix := ""
	for _, s := range l.unused {
		if UnknownAfterPrefix(s.Key) { // the value is not shown, because it may be a password
			return exit.Usage("write "+ListenerPrefix+
				"NAME.KEY with a key from `skiff config print`; or write "+UnenforcedKey+"=accept to ignore it",
				"configuration: unknown key %q (%s)", s.Key, s.Source)
		}
		p, asks := asksFor(s)
		if !asks || last[s.Key] != s {
			continue
		}
		asked = append(asked, fmt.Sprintf("%s = %q (%s) has no effect in Skiff: %s", s.Key, s.Value, s.Source, p.lacks))
		if p.instead != "" && fix == "" {
			fix = p.instead + " instead of " + s.Key + "; or "
		}
	}
	if asked == nil {
		return nil
	}
	return exit.Usage(fix+"write "+UnenforcedKey+"=accept to start without this protection", "configuration: %s",
		strings.Join(asked, "; "))
}

// UnenforcedKeys returns the Kafka keys that ask for a protection that Skiff lacks.
func UnenforcedKeys() (names []string) {
	for _, p := range protections {
		names = append(names, p.key)
	}
	return names
}
