package env

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// containerPrefixes are the prefixes of configuration variables, in ascending precedence. KAFKA_CFG_ is Bitnami's.
var containerPrefixes = []string{"KAFKA_", "KAFKA_CFG_", "SKIFF_"}

// ignoredVariables are variables of other Kafka images that are not broker settings.
// The patterns match names without the prefix.
var ignoredVariables = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`^((.*_)?OPTS|(JMX|JVM|GC|LOG4J|TOOLS_LOG4J)_.*)$`), "Skiff has no JVM"},
	{regexp.MustCompile(`^(CONTROLLER_(USER|PASSWORD))$`), "the quorum port has no SASL"},
	{regexp.MustCompile(`^(MAX_REQUEST_SIZE|MAX_PARTITION_FETCH_BYTES|CLIENT_(LISTENER_NAME|SASL_MECHANISMS?))$`), "they are client settings"},
	{regexp.MustCompile(`^CREATE_TOPICS$`), "only `skiff topic create` or a client creates topics"},
	{regexp.MustCompile(`^SSL_ENABLED_MECHANISMS$`), "TLS has no mechanisms"}, // widely copied, and no typo of the SASL key
	{regexp.MustCompile(`^(HOME|VERSION|DEBUG|ENABLE_KRAFT|KRAFT_(MODE|VERSION)|SKIP_KRAFT_STORAGE_INIT)$`), "they configure the scripts of another image"},
}

// renamedKeys are the names under which Bitnami's image also accepts a key.
var renamedKeys = map[string]string{
	"kraft.cluster.id":    "cluster.id",
	"initial.controllers": "controller.quorum.voters",
	"logs.dirs":           "log.dirs",
}

// scriptKeys matches the variables of Bitnami's scripts that configure SASL and TLS, converted like keys.
var scriptKeys = regexp.MustCompile(`^(client\.(users|passwords)|inter\.broker\.(user|password)|certificate\.password|tls\.(type|truststore\.file|(.+\.)?client\.auth))$`)

// continuation matches a backslash at the end of a line, with the indentation of the next line, or else any other
// escape.
var continuation = regexp.MustCompile(`\\(\r?\n[ \t\f]*|$|.)`)

// apacheSecrets translates the variables of Apache's image that name a file in /etc/kafka/secrets.
var apacheSecrets = map[string]string{
	"SSL_KEYSTORE_FILENAME":      "SSL_KEYSTORE_LOCATION",
	"SSL_KEYSTORE_CREDENTIALS":   "SSL_KEYSTORE_PASSWORD_FILE",
	"SSL_KEY_CREDENTIALS":        "SSL_KEY_PASSWORD_FILE",
	"SSL_TRUSTSTORE_FILENAME":    "SSL_TRUSTSTORE_LOCATION",
	"SSL_TRUSTSTORE_CREDENTIALS": "SSL_TRUSTSTORE_PASSWORD_FILE",
}

// anyServiceLink matches the variables that Kubernetes sets for Services with names such as kafka-ui or skiff-headless.
var anyServiceLink = regexp.MustCompile(`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT=(tcp|udp)://|PORT_\d+_(TCP|UDP))`)

// variableToKey applies the naming rule of Apache's image.
var variableToKey = strings.NewReplacer("___", "-", "__", "_", "_", ".")

// directoryID matches the end of an entry of KAFKA_INITIAL_CONTROLLERS, id@host:port:directory-id (KIP-853).
var directoryID = regexp.MustCompile(`:[\w-]{22}(,|$)`)

// variable is an environment variable that has one of containerPrefixes.
type variable struct {
	name, suffix, value string
	precedence          int
}

// containerVariables returns the configuration variables in ascending precedence.
func containerVariables(environ []string) []variable {
	var found []variable
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(entry, "=")
		v := variable{name: name, value: strings.TrimSpace(value)}
		if strings.TrimSuffix(name, "_FILE") == "CLUSTER_ID" {
			v.suffix = name
		}
		for i, prefix := range containerPrefixes {
			if suffix, ok := strings.CutPrefix(name, prefix); ok {
				v.suffix, v.precedence = suffix, i
			}
		}
		if v.suffix != "" && !config.OwnVariables.MatchString(name) && !anyServiceLink.MatchString(entry) {
			found = append(found, v)
		}
	}
	slices.SortStableFunc(found, func(a, b variable) int { return a.precedence - b.precedence })
	return found
}

// ignoredReason returns why the variable has no effect, or "" if it is a setting.
func (v variable) ignoredReason() string {
	for _, ignored := range ignoredVariables {
		if ignored.pattern.MatchString(strings.TrimSuffix(v.suffix, "_FILE")) {
			return ignored.reason
		}
	}
	return ""
}

// text returns the value.
// Kafka's images copy a variable into server.properties, so a backslash means what it means there.
func (v variable) text() (string, error) {
	if strings.HasPrefix(v.name, "SKIFF_") {
		return v.value, nil
	}
	text, err := config.Unescape(continuation.ReplaceAllStringFunc(v.value, func(escape string) string {
		if escape == `\` || strings.Contains(escape, "\n") {
			return ""
		}
		return escape
	}))
	if err != nil { // the error would quote a part of the value, which may be a password
		return "", exit.Usage(`write \\ for a backslash`, `configuration: %s: \u needs four hexadecimal digits`, v.name)
	}
	return strings.TrimSpace(text), nil
}

// knownInContainer reports whether Skiff, Kafka or Bitnami's scripts have the key.
func knownInContainer(key string) bool {
	_, known := config.LookupKey(key)
	return known || config.IsUnusedKey(key) && !config.UnknownAfterPrefix(key) ||
		scriptKeys.MatchString(key) || key == "cluster.id" || renamedKeys[key] != ""
}

// setting converts the variable. For NAME_FILE, the value is the content of the file.
func (v variable) setting() (s config.Setting, err error) {
	s = config.Setting{Key: variableToKey.Replace(strings.ToLower(v.suffix)), Source: config.Source{Kind: config.SourceEnv, Name: v.name}}
	_, isKey := config.LookupKey(s.Key) // such as tls.cert.file
	if key, inFile := strings.CutSuffix(s.Key, config.SecretFileSuffix); inFile && !isKey && knownInContainer(key) {
		data, err := config.ReadBounded(v.value)
		if err != nil {
			return s, exit.Usage("mount the file and make it readable for the container's user",
				"configuration: %s: %v", v.name, err)
		}
		if s.Key, s.Value = key, strings.TrimSpace(string(data)); s.Value == "" {
			return s, exit.Usage("write the value into the file", "configuration: %s: %s is empty", v.name, v.value)
		}
	} else if s.Value, err = v.text(); err != nil {
		return s, err
	}
	if s.Key == "initial.controllers" {
		s.Value = directoryID.ReplaceAllString(s.Value, "$1")
	}
	s.Key = cmp.Or(renamedKeys[s.Key], s.Key)
	return s, nil
}

func (l *loader) readVariables() error {
	ignored := make(map[string][]string)
	for _, v := range containerVariables(l.environ) {
		// The defaults would be another cluster.
		if strings.HasSuffix(v.suffix, "_ID_COMMAND") || strings.HasSuffix(v.suffix, "_VOTERS_COMMAND") {
			return exit.Usage("export "+strings.TrimSuffix(v.name, "_COMMAND")+" in the start command",
				"configuration: %s: Skiff runs no command from a variable", v.name)
		}
		if suffix, ok := apacheSecrets[v.suffix]; ok {
			if v.value == "" {
				continue
			}
			v.suffix, v.value = suffix, filepath.Join(l.root, "etc/kafka/secrets", v.value)
			// Apache's image reads these files only for a listener named SSL. Other setups give the value itself too.
			if _, direct := l.environ.lookup("KAFKA_" + strings.TrimSuffix(suffix, "_FILE")); direct && !pathExists(v.value) {
				continue
			}
		}
		if reason := v.ignoredReason(); reason != "" {
			if config.JaasOption.MatchString(v.value) {
				v.name += " (except for its JAAS file)"
			}
			if config.JaasOption.FindString(v.value) != v.value {
				ignored[reason] = append(ignored[reason], v.name)
			}
			continue
		}
		s, err := v.setting()
		if err != nil {
			return err
		}
		// Compose files pass on variables that are not set, and Kafka's images skip these when they are empty.
		if s.Value != "" || !needsValue(s.Key) {
			l.put(s)
		}
	}
	for _, group := range ignoredVariables {
		if names := ignored[group.reason]; names != nil {
			l.warn(fmt.Sprintf("these variables are ignored because %s: %s", group.reason, strings.Join(names, ", ")))
		}
	}
	return nil
}

// needsValue reports whether an empty value of the key can only mean that it is not set.
func needsValue(name string) bool {
	key, known := config.LookupKey(name)
	if slices.Contains([]string{"advertised.listeners", "controller.quorum.voters", "controller.quorum.bootstrap.servers", "cluster.id"}, name) {
		return true
	}
	return known && !key.Accepts("") && !protectingKey.MatchString(key.Name) &&
		key.Name != "node.id" && !strings.HasPrefix(name, config.ListenerPrefix)
}
