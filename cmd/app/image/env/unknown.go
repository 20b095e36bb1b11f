package env

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// admissionKeys decide which clients are admitted.
// Without one of them the broker is open, so even a loose match is an error.
var admissionKeys = []string{"authorizer.class.name", "allow.everyone.if.no.acl.found", "listener.security.protocol.map", "ssl.client.auth"}

// protectingKey matches the other keys that protect the cluster or its data. Only a typo of one of them is an error.
var protectingKey = regexp.MustCompile(`^((ssl|sasl|tls|security|authorizer|create\.topic\.policy|log\.flush\.interval)\..*|` +
	`super\.users|node\.identity|controller\.tls|admin\.(tls|token)|listeners|process\.roles|controller\.quorum\.(voters|bootstrap\.servers)|` +
	`log\.dirs|log\.retention\.(ms|minutes|hours|bytes)|log\.cleanup\.policy|min\.insync\.replicas|.*\.replication\.factor|.*\.min\.isr|` +
	`unclean\.leader\.election\.enable|delete\.topic\.enable)$`)

// typoEditsMax is the largest edit distance that counts as a typo. Two edits cover swapped letters.
const typoEditsMax = 2

// weakestValue returns the value with which a protecting key protects nothing, or "". A misspelt key with that value is
// widely copied, such as KAFKA_OFFSET_TOPIC_REPLICATION_FACTOR=1, and ignoring it removes no protection.
func weakestValue(key string) string {
	if strings.HasSuffix(key, ".replication.factor") || strings.HasSuffix(key, ".min.isr") {
		return "1"
	}
	return map[string]string{
		"min.insync.replicas": "1", "delete.topic.enable": "true", "unclean.leader.election.enable": "true",
		"allow.everyone.if.no.acl.found": "true", "ssl.client.auth": "none",
	}[key]
}

// misspeltProtection returns the protecting key that an unknown setting is close to, or "".
func misspeltProtection(s config.Setting) string {
	name := strings.TrimSuffix(s.Key, config.SecretFileSuffix)
	names := []string{name}
	// The length of the listener's name is unknown.
	for rest, more := strings.CutPrefix(name, config.ListenerPrefix); more; {
		_, rest, more = strings.Cut(rest, ".")
		names = append(names, rest)
	}
	candidates := append([]string{"zookeeper.connect"}, config.UnenforcedKeys()...)
	for _, k := range config.Keys(config.RoleBoth) {
		if protectingKey.MatchString(k.Name) {
			candidates = append(candidates, k.Name)
		}
	}
	for _, name := range names {
		if key := config.Closest(name, typoEditsMax, slices.Values(candidates)); key != "" {
			return key
		}
		for _, key := range admissionKeys {
			if strings.HasPrefix(name, key) || levenshtein.ComputeDistance(name, key) <= len(key)/3 {
				return key
			}
		}
	}
	return ""
}

// losesNothing reports whether the cluster is as protected without a misspelt setting of key as with it.
func (l *loader) losesNothing(key, value string) bool {
	if key == "listener.security.protocol.map" {
		return strings.Contains(value, "PLAINTEXT") && !strings.Contains(value, "SSL") && !strings.Contains(value, "SASL")
	}
	current, given := l.settings[key]
	known, ok := config.KeyNamed(key)
	if ok && !given && !strings.HasPrefix(key, "log.retention.") { // the unit may be another
		current.Value = known.Default
	}
	return value != "" && (strings.EqualFold(value, weakestValue(key)) || value == current.Value)
}

// dropUnknown removes the settings that Kafka would ignore too, and lists them in a warning. Real files carry client
// keys, topic keys and leftovers of other images. Unknown SKIFF_ variables stay, so that loadRoles rejects them.
func (l *loader) dropUnknown() error {
	var unknown []string
	var unneeded []config.Setting
	for _, name := range slices.Sorted(maps.Keys(l.settings)) {
		s := l.settings[name]
		switch {
		case scriptKeys.MatchString(name):
			unneeded = append(unneeded, s)
		case knownInContainer(name) || knownInContainer(strings.TrimSuffix(name, config.SecretFileSuffix)) ||
			strings.HasPrefix(s.Source.Name, "SKIFF_"):
			continue
		// It may be part of a private key, and must not be printed.
		case s.Source.Kind == config.SourceFile && config.Base64Line.MatchString(name):
			continue
		default:
			if key := misspeltProtection(s); key != "" && !l.losesNothing(key, s.Value) &&
				!strings.EqualFold(l.value(config.UnenforcedKey), "accept") {
				return exit.Usage("did you mean "+key+"? Correct or remove it",
					"configuration: unknown key %q (%s) is close to a key that protects the cluster", name, s.Source)
			}
			unknown = append(unknown, config.FormatSettings([]config.Setting{s})+suggestion(name))
		}
		delete(l.settings, name)
	}
	if unknown != nil {
		l.warn("these settings are ignored because they match no config key: " + strings.Join(unknown, ", "))
	}
	if unneeded != nil {
		l.warn("these variables are ignored because no listener needs them: " + config.FormatSettings(unneeded))
	}
	return nil
}

func suggestion(name string) string {
	if key := config.NearestKey(config.RoleBoth, name); key != "" {
		return fmt.Sprintf(" (did you mean %s?)", key)
	}
	return ""
}
