package env

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// providerPackage is the Java package of the config providers that Kafka ships (KIP-297, KIP-887).
const providerPackage = "org.apache.kafka.common.config.provider."

// resolvePlaceholders replaces ${PROVIDER:KEY} and ${PROVIDER:PATH:KEY} in the values of Skiff's keys. A placeholder
// that cannot be resolved is an error. Kafka keeps its text, which then becomes a password.
func (l *loader) resolvePlaceholders() (failure error) {
	for _, name := range slices.Sorted(maps.Keys(l.settings)) {
		if _, known := config.LookupKey(name); !known && name != "cluster.id" {
			continue
		}
		l.set(name, config.ProviderReference.ReplaceAllStringFunc(l.value(name), func(placeholder string) string {
			provider, reference, _ := strings.Cut(placeholder[2:len(placeholder)-1], ":")
			value, err := l.provide(provider, reference)
			if err != nil && failure == nil {
				failure = exit.Usage("correct the placeholder or the keys of config.providers, or write the value itself",
					"configuration: %s (%s): config provider %s: %v", name, l.settings[name].Source, provider, err)
			}
			return value
		}))
	}
	maps.DeleteFunc(l.settings, func(name string, _ config.Setting) bool { return strings.HasPrefix(name, "config.providers") })
	return failure
}

// provide returns the value of one placeholder.
func (l *loader) provide(provider, reference string) (string, error) {
	if !slices.Contains(config.SplitList(l.value("config.providers")), provider) {
		return "", errors.New("config.providers does not list it")
	}
	prefix := "config.providers." + provider
	path, key, hasPath := strings.Cut(reference, ":")
	switch class := l.value(prefix + ".class"); {
	case class == providerPackage+"EnvVarConfigProvider" && !hasPath:
		return l.provideVariable(reference, l.value(prefix+".param.allowlist.pattern"))
	case class == providerPackage+"DirectoryConfigProvider" && hasPath && key == filepath.Base(key):
		data, err := readAllowed(filepath.Join(path, key), l.value(prefix+".param.allowed.paths"))
		return string(data), err
	case class == providerPackage+"FileConfigProvider" && hasPath:
		data, err := readAllowed(path, l.value(prefix+".param.allowed.paths"))
		if err != nil {
			return "", err
		}
		settings, err := config.ParseProperties(path, data)
		for _, s := range slices.Backward(settings) {
			if s.Key == key {
				return s.Value, nil
			}
		}
		return "", errors.Join(err, fmt.Errorf("%s has no key %s", path, key))
	default:
		return "", fmt.Errorf("class %q: want Kafka's EnvVarConfigProvider with NAME, or FileConfigProvider or DirectoryConfigProvider with PATH:KEY", class)
	}
}

// provideVariable returns a variable if its name matches the pattern allowed. An empty pattern allows all names.
func (l *loader) provideVariable(name, allowed string) (string, error) {
	if pattern, err := config.CompilePattern(allowed); allowed != "" && (err != nil || !pattern.MatchString(name)) {
		return "", fmt.Errorf("%s does not match allowlist.pattern", name)
	}
	value, ok := l.environ.lookup(name)
	if !ok {
		return "", fmt.Errorf("the variable %s is not set", name)
	}
	return value, nil
}

// readAllowed reads a file if it is below one of the comma-separated paths (KIP-993). An empty list allows all files.
func readAllowed(path, allowed string) ([]byte, error) {
	below := func(dir string) bool {
		rest, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rest)
	}
	if allowed != "" && !slices.ContainsFunc(config.SplitList(allowed), below) {
		return nil, fmt.Errorf("%s is outside allowed.paths", path)
	}
	return config.ReadBounded(path)
}
