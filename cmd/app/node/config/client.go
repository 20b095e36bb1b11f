package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	kgosasl "github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Client holds the security settings of the command-line tool. The zero value connects in plaintext.
type Client struct {
	// Protocol is the security protocol for brokers. Empty means PLAINTEXT.
	Protocol string
	// SASL is nil unless Protocol uses SASL.
	SASL kgosasl.Mechanism
	// User is the name that SASL logs in with. It is empty for a token, whose owner only the brokers have.
	User string
	// BrokerTLS and QuorumTLS are nil for plaintext.
	BrokerTLS, QuorumTLS *tlsfiles.Store
	// QuorumError is set if the file has no credentials for the quorum. Brokers can still be used.
	QuorumError error
}

// ProtocolID returns Kafka's number of the protocol, as in a broker's registration.
func (c *Client) ProtocolID() int32 { return ProtocolIDs[c.Protocol] }

// LoadClient reads a file with Kafka's client keys, and the certificates that it names. It ignores keys that do not
// concern security, because producers and consumers often share the file. The error is an [*exit.Error].
func LoadClient(path string) (*Client, error) {
	c, err := readClient(path)
	if err != nil {
		return nil, &exit.Error{Code: exit.CodeUsage, Cause: fmt.Sprintf("--command-config %s: %v",
			path, err), Fix: "correct the file; docs/operate/security.md has examples", Err: err}
	}
	return c, nil
}

func readClient(path string) (*Client, error) {
	values, err := ReadProperties(path)
	if err != nil {
		return nil, err
	}
	return ClientOf(path, values, nil)
}

// ReadProperties returns the keys of a file. It checks none of them.
func ReadProperties(path string) (map[string]string, error) {
	data, err := ReadBounded(path)
	if err != nil {
		return nil, err
	}
	settings, err := parseFile(path, data)
	if err != nil {
		return nil, err
	}
	values := make(map[string]string)
	for _, s := range settings {
		values[s.Key] = s.Value
	}
	return values, nil
}

// ClientOf is like LoadClient for the keys of the file at path. As in Java, the login can also be in the section
// KafkaClient of a JAAS file that a variable such as KAFKA_OPTS names.
func ClientOf(path string, values map[string]string, environ []string) (*Client, error) {
	c := &Client{Protocol: strings.ToUpper(cmp.Or(values["security.protocol"], "PLAINTEXT"))}
	if _, ok := ProtocolIDs[c.Protocol]; !ok {
		return nil, fmt.Errorf("security.protocol is %q, want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", c.Protocol)
	}
	if strings.HasPrefix(c.Protocol, "SASL_") {
		jaas, err := clientLogin(values, JAASFile(environ))
		if err != nil {
			return nil, err
		}
		if c.SASL, err = jaas.Client(values["sasl.mechanism"]); err != nil {
			return nil, err
		}
		if !strings.EqualFold(jaas.Options["tokenauth"], "true") {
			c.User = jaas.Options["username"]
		}
	}
	return c, c.openTLS(path, values)
}

func clientLogin(values map[string]string, jaasPath string) (none sasl.JAAS, _ error) {
	if values["sasl.mechanism"] != "" && values["sasl.jaas.config"] == "" && jaasPath != "" {
		return loginFromFile(jaasPath, values["sasl.mechanism"])
	}
	if values["sasl.mechanism"] == "" || values["sasl.jaas.config"] == "" {
		return none, errors.New("SASL needs sasl.mechanism and sasl.jaas.config")
	}
	jaas, err := sasl.ParseJAAS(values["sasl.jaas.config"])
	if err != nil {
		return none, fmt.Errorf("sasl.jaas.config: %w", err)
	}
	return jaas, nil
}

func loginFromFile(path, mechanism string) (none sasl.JAAS, _ error) {
	data, err := ReadBounded(path)
	if err != nil {
		return none, err
	}
	sections, err := sasl.ParseJAASFile(string(data))
	if err != nil {
		return none, fmt.Errorf("%s: %w", path, err)
	}
	for _, jaas := range sections["KafkaClient"] {
		if jaas.Module == sasl.LoginModule(mechanism) {
			return jaas, nil
		}
	}
	return none, fmt.Errorf("%s has no section KafkaClient with the login module of %s", path, mechanism)
}

// openTLS loads the certificates. A file that uses TLS never causes a plaintext connection to the quorum, unless it
// says controller.tls=off.
func (c *Client) openTLS(path string, values map[string]string) error {
	settings, err := tlsfiles.ParseConfig(func(key string) (string, bool) {
		value, ok := values[key]
		return value, ok
	})
	if err != nil {
		return err
	}
	store, err := tlsfiles.Open(settings, nil)
	if err != nil {
		return err
	}
	if strings.HasSuffix(c.Protocol, "SSL") {
		c.BrokerTLS = store
	}
	switch mode := strings.ToLower(values["controller.tls"]); {
	case mode == "off":
	case mode != "" && mode != "required":
		return fmt.Errorf("controller.tls is %q, want off or required", mode)
	case settings.Key.IsSet():
		c.QuorumTLS = store
	case c.BrokerTLS != nil || mode == "required":
		c.QuorumError = exit.Usage("add ssl.keystore.location to it, or controller.tls=off if the quorum has no TLS. The topic, group, config and acl commands also work with only --bootstrap-server",
			"the quorum accepts only client certificates, and %s has none", path)
	}
	return nil
}

// JaasOption matches the JVM option that names a JAAS file.
var JaasOption = regexp.MustCompile(`-Djava\.security\.auth\.login\.config=+["']?(?:file:)?([^\s"']+)["']?`)

// JAASFile returns the JAAS file that a variable with JVM options names, or "".
func JAASFile(environ []string) string {
	for _, name := range []string{"_JAVA_OPTIONS", "KAFKA_OPTS", "EXTRA_ARGS", "KAFKA_JMX_OPTS", "JAVA_TOOL_OPTIONS"} {
		for _, entry := range environ {
			if match := JaasOption.FindStringSubmatch(entry); match != nil && strings.HasPrefix(entry, name+"=") {
				return match[1]
			}
		}
	}
	return ""
}
