package config

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
)

// containerPrefixes are the prefixes of configuration variables, in ascending precedence. KAFKA_CFG_ is Bitnami's.
var containerPrefixes = []string{"KAFKA_", "KAFKA_CFG_", "SKIFF_"}

// ignoredVariables are variables of other Kafka images that are not broker settings. The patterns match names without the prefix.
var ignoredVariables = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`^((.*_)?OPTS|(JMX|JVM|GC|LOG4J|TOOLS_LOG4J)_.*)$`), "Skiff has no JVM"},
	{regexp.MustCompile(`^(TLS_TYPE|CLIENT_(LISTENER_NAME|SASL_MECHANISM)|(CLIENT|CONTROLLER|INTER_BROKER|CERTIFICATE)_(USER|PASSWORD)S?)$`), "Skiff takes Kafka's ssl.* and sasl.* keys instead (docs/use/install.md)"},
	{regexp.MustCompile(`^(MAX_REQUEST_SIZE|MAX_PARTITION_FETCH_BYTES)$`), "they are client settings"},
	{regexp.MustCompile(`^(HOME|VERSION|DEBUG|ENABLE_KRAFT|KRAFT_(MODE|VERSION)|SKIP_KRAFT_STORAGE_INIT)$`), "they configure the scripts of another image"},
}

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
		if v.suffix != "" && !ownVariables.MatchString(name) && !anyServiceLink.MatchString(entry) {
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

// setting converts the variable. For NAME_FILE, the value is the content of the file.
func (v variable) setting(root string) (Setting, error) {
	if suffix, ok := apacheSecrets[v.suffix]; ok {
		v.suffix, v.value = suffix, filepath.Join(root, "etc/kafka/secrets", v.value)
	}
	suffix, inFile := strings.CutSuffix(v.suffix, "_FILE")
	if _, isKey := lookupKey(variableToKey.Replace(strings.ToLower(v.suffix))); isKey { // such as tls.cert.file
		suffix, inFile = v.suffix, false
	}
	s := Setting{Key: variableToKey.Replace(strings.ToLower(suffix)), Value: v.value, Source: Source{Kind: SourceEnv, Name: v.name}}
	if inFile {
		data, err := readBounded(v.value)
		if err != nil {
			return s, exit.Usage("mount the file and make it readable for the container's user", "configuration: %s: %v", v.name, err)
		}
		if s.Value = strings.TrimSpace(string(data)); s.Value == "" {
			return s, exit.Usage("write the value into the file", "configuration: %s: %s is empty", v.name, v.value)
		}
	}
	switch s.Key {
	case "kraft.cluster.id":
		s.Key = "cluster.id"
	case "tls.client.auth":
		s.Key = "ssl.client.auth"
	case "initial.controllers":
		s.Key, s.Value = "controller.quorum.voters", directoryID.ReplaceAllString(s.Value, "$1")
	}
	return s, nil
}

func (l *containerLoader) readVariables(environ []string) error {
	ignored := make(map[string][]string)
	for _, v := range containerVariables(environ) {
		if reason := v.ignoredReason(); reason != "" {
			ignored[reason] = append(ignored[reason], v.name)
			continue
		}
		s, err := v.setting(l.root)
		if err != nil {
			return err
		}
		l.put(s)
	}
	for _, group := range ignoredVariables {
		if names := ignored[group.reason]; names != nil {
			l.warn(fmt.Sprintf("these variables are ignored because %s: %s", group.reason, strings.Join(names, ", ")))
		}
	}
	return nil
}
