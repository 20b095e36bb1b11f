package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	kgosasl "github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// JAASKey is the key with the login modules of SASL.
const JAASKey = "sasl.jaas.config"

// forMechanism is like forListener, but first looks for listener.name.LISTENER.MECHANISM.KEY.
func (v *Values) forMechanism(listener, mechanism, key string) string {
	if name := v.forListener(listener+"."+mechanism, key); name != key {
		return name
	}
	return v.forListener(listener, key)
}

// readSASL fills in the SASL settings of a listener.
func (v *Values) readSASL(listener string, s *ListenerSecurity) error {
	key := v.forListener(listener, "sasl.enabled.mechanisms")
	fix := "write " + key + "=SCRAM-SHA-512; SCRAM-SHA-256, PLAIN and OAUTHBEARER work too"
	s.SASL, s.SessionMax = &sasl.Config{Mechanisms: SplitList(strings.ToUpper(v.text(key)))}, map[string]time.Duration{}
	s.FailureDelay = v.millis("connection.failed.authentication.delay.ms")
	s.SASLBytesMax = v.int32(v.forListener(listener, "sasl.server.max.receive.size"))
	if len(s.SASL.Mechanisms) == 0 {
		return v.problem(key, fix,
			"listener %s needs a mechanism, and Kafka's default GSSAPI (Kerberos) is not supported", listener)
	}
	for _, mechanism := range s.SASL.Mechanisms {
		if sasl.LoginModule(mechanism) == "" {
			return v.problem(key, fix, "%s is not supported", mechanism)
		}
		s.SessionMax[mechanism] = v.millis(v.forMechanism(listener, mechanism, "connections.max.reauth.ms"))
		jaas, err := v.jaas(listener, mechanism)
		if err != nil {
			return err
		}
		switch mechanism {
		case sasl.Plain:
			if s.SASL.Passwords = jaas.Passwords(); len(s.SASL.Passwords) == 0 {
				return exit.Usage(jaasExample(listener, mechanism, `user_alice="PASSWORD"`),
					"configuration: listener %s has no users for PLAIN; only the container image reads JAAS files", listener)
			}
		case sasl.OAuthBearer:
			if s.SASL.OAuth, err = v.oauth(listener, jaas); err != nil {
				return err
			}
		}
	}
	return nil
}

func jaasExample(listener, mechanism, options string) string {
	return fmt.Sprintf("write %s=%s required %s;",
		ScopedKey(listener+"."+mechanism, JAASKey), sasl.LoginModule(mechanism), options)
}

// jaas returns the JAAS configuration of a mechanism, or the zero value. As in Kafka, the key counts only with the
// names of both the listener and the mechanism.
func (v *Values) jaas(listener, mechanism string) (sasl.JAAS, error) {
	key := v.forListener(listener+"."+mechanism, JAASKey)
	if key == JAASKey || v.text(key) == "" {
		return sasl.JAAS{}, nil
	}
	jaas, err := sasl.ParseJAAS(v.text(key))
	if err == nil && !slices.ContainsFunc([]string{sasl.Plain, sasl.ScramSHA512, sasl.OAuthBearer}, func(m string) bool { return sasl.LoginModule(m) == jaas.Module }) {
		err = fmt.Errorf("login module %s is not supported", jaas.Module)
	}
	if err != nil {
		return jaas, v.problem(key, jaasExample(listener, mechanism, `KEY="VALUE"`), "%v", err)
	}
	return jaas, nil
}

// oauth reads the settings of OAUTHBEARER. Kafka accepts unsigned tokens if they are missing, which Skiff never does.
func (v *Values) oauth(listener string, jaas sasl.JAAS) (c sasl.OAuthConfig, err error) {
	key := func(name string) string { return v.forMechanism(listener, sasl.OAuthBearer, "sasl.oauthbearer."+name) }
	c = sasl.OAuthConfig{
		Refresh:      v.millis(key("jwks.endpoint.refresh.ms")),
		RetryMin:     v.millis(key("jwks.endpoint.retry.backoff.ms")),
		RetryMax:     v.millis(key("jwks.endpoint.retry.backoff.max.ms")),
		Audiences:    v.list(key("expected.audience")),
		Issuer:       v.text(key("expected.issuer")),
		ClockSkew:    time.Duration(v.int64(key("clock.skew.seconds"))) * time.Second,
		SubjectClaim: v.text(key("sub.claim.name")),
	}
	c.KeysURL, err = url.Parse(v.text(key("jwks.endpoint.url")))
	if err != nil || !slices.Contains([]string{"https", "http", "file"}, c.KeysURL.Scheme) {
		return c, v.problem(key("jwks.endpoint.url"),
			"set it to the https:// or file:// URL of the identity provider's key set",
			"listener %s needs signing keys for OAUTHBEARER, because unsigned tokens are not accepted", listener)
	}
	if len(c.Audiences) == 0 && c.Issuer == "" {
		return c, v.problem(key("expected.audience"), "set it, or sasl.oauthbearer.expected.issuer, or both",
			"listener %s would accept tokens that were issued for other services", listener)
	}
	// As in Kafka, the ssl.* options of the login module apply to the connection to the identity provider.
	settings, err := tlsfiles.ParseConfig(func(key string) (string, bool) { value, ok := jaas.Options[key]; return value, ok })
	var store *tlsfiles.Store
	if err == nil {
		store, err = tlsfiles.Open(settings, nil)
	}
	if err != nil {
		return c, v.problem(v.forMechanism(listener, sasl.OAuthBearer, JAASKey), "correct its ssl.* options", "%v", err)
	}
	c.KeysTLS = store.ClientConfig(c.KeysURL.Hostname())
	return c, nil
}

// interBrokerLogin returns the credentials with which this broker logs in to the inter-broker listener of the others.
func (v *Values) interBrokerLogin(listener string, server *sasl.Config) (kgosasl.Mechanism, error) {
	const key = "sasl.mechanism.inter.broker.protocol"
	mechanism := strings.ToUpper(v.text(key))
	if mechanism == sasl.OAuthBearer || !slices.Contains(server.Mechanisms, mechanism) {
		return nil, v.problem(key, "set it to PLAIN or a SCRAM mechanism from sasl.enabled.mechanisms, or set inter.broker.listener.name to an SSL listener",
			"brokers cannot log in to listener %s, over which they replicate", listener)
	}
	jaas, err := v.jaas(listener, mechanism)
	if err != nil {
		return nil, err
	}
	login, err := jaas.Client(mechanism)
	if err != nil {
		return nil, exit.Usage(jaasExample(listener, mechanism, `username="broker" password="PASSWORD"`),
			"configuration: brokers cannot log in to listener %s: %v", listener, err)
	}
	return login, nil
}
