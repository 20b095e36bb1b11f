package config

import (
	"cmp"
	"regexp"
	"strings"
)

// envPrefixes lists the prefixes of environment variables, lowest precedence first.
var envPrefixes = []string{"KAFKA_", "SKIFF_"}

// OwnVariables matches the SKIFF_ variables that are not config keys.
var OwnVariables = regexp.MustCompile(`^SKIFF_(DATA|CONTROLLERS|COMMAND_CONFIG|SOURCE_CONFIG|PROFILE|PROFILE_FILE|SCHEMA_REGISTRY|CONSOLE_(PASSWORD|PASSWORD_FILE|LISTEN|ALLOWED_HOSTS)|CONTAINER|COMBINED|SINGLE_BROKER|INITIAL_USERS|CI|KEEP|BIN|TEST_.*)$`)

// serviceLink matches the variables that Kubernetes puts into every pod for a Service named skiff or kafka.
var serviceLink = regexp.MustCompile(`^(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_\d+_(TCP|UDP)(_.*)?)?)$`)

// kafkaNoKeys matches variables that configure Kafka's start scripts and images, such as KAFKA_HEAP_OPTS.
var kafkaNoKeys = regexp.MustCompile(
	`^(HEAP_OPTS|OPTS|HOME|VERSION|DEBUG|MODE|JMX_.*|JVM_.*|GC_.*|LOG4J_.*|LOG_DIR_PATH|USER|DIR|BIN.*|ENABLE_.*)$`)

// envFound holds the settings found in the environment.
type envFound struct {
	settings []Setting
	unused   []Setting // Kafka's keys that Skiff does not use
	unknown  []Setting // keys that neither Skiff nor Kafka has
}

// readEnv converts environment variables to settings. It skips variables that are known not to be config keys.
func readEnv(environ []string) envFound {
	names := make(map[string]string, len(keysByName))
	for key := range keysByName {
		names[envName(key)] = key
		if keysByName[key].Secret {
			names[envName(key+SecretFileSuffix)] = key + SecretFileSuffix
		}
	}
	var found envFound
	for _, prefix := range envPrefixes {
		for _, variable := range environ {
			name, value, ok := strings.Cut(variable, "=")
			rest, has := strings.CutPrefix(name, prefix)
			if !ok || !has {
				continue
			}
			found.add(names, prefix, rest, value)
		}
	}
	return found
}

func (f *envFound) add(names map[string]string, prefix, rest, value string) {
	s := Setting{Key: cmp.Or(names[rest],
		scopedEnv(rest)), Value: strings.TrimSpace(value), Source: Source{Kind: SourceEnv, Name: prefix + rest}}
	if s.Key != "" {
		f.settings = append(f.settings, s)
		return
	}
	if OwnVariables.MatchString(prefix+rest) || serviceLink.MatchString(rest) {
		return
	}
	if key, ok := unusedEnv(rest); ok {
		s.Key = key
		f.unused = append(f.unused, s)
		return
	}
	if prefix == "KAFKA_" && kafkaNoKeys.MatchString(rest) {
		return
	}
	s.Key = strings.ToLower(strings.ReplaceAll(rest, "_", "."))
	f.unknown = append(f.unknown, s)
}

// CombinedVariable is set in the environment of the processes of a container that runs both roles.
const CombinedVariable = "SKIFF_COMBINED"

// Environ returns SKIFF_* variables that give a child process the same configuration. Unlike command-line flags, they
// do not show secrets to other users.
func (v *Values) Environ() []string {
	var environ []string
	for _, value := range v.All() {
		if value.Source.Kind != SourceDefault {
			environ = append(environ, "SKIFF_"+envName(value.Key.Name)+"="+value.Text)
		}
	}
	return environ
}
