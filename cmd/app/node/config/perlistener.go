package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// ListenerPrefix starts a key that applies to one listener, such as listener.name.internal.ssl.client.auth. The part
// between the prefix and the key is the scope: a listener, or a listener and a SASL mechanism.
const ListenerPrefix = "listener.name."

// LookupKey returns the key with this name or alias. For a name with a listener prefix it returns a copy of the key
// under that name.
func LookupKey(name string) (*Key, bool) {
	if key, known := keysByName[name]; known {
		return key, true
	}
	rest, found := strings.CutPrefix(name, ListenerPrefix)
	for found {
		_, rest, found = strings.Cut(rest, ".")
		if key, known := keysByName[rest]; known && key.perListener {
			scoped := *key
			scoped.Name, scoped.general = name, key.Name
			return &scoped, true
		}
	}
	return nil, false
}

// UnknownAfterPrefix reports whether name has a listener prefix, followed by a key that neither Skiff nor Kafka has.
func UnknownAfterPrefix(name string) bool {
	rest, scoped := strings.CutPrefix(name, ListenerPrefix)
	for more := scoped; more; {
		_, rest, more = strings.Cut(rest, ".")
		if keysByName[rest] != nil || IsUnusedKey(rest) {
			return false
		}
	}
	return scoped
}

var separators = regexp.MustCompile(`[._-]+`)

// FoldKey makes all spellings of a key equal. The name of an environment variable does not show which of its
// underscores are dots, so SASL_SSL may arrive as sasl.ssl.
func FoldKey(name string) string { return separators.ReplaceAllString(strings.ToLower(name), ".") }

// scopedEnv returns the key that the variable KAFKA_<name> sets, if that is a known key with a listener prefix.
func scopedEnv(name string) string {
	key := FoldKey(name)
	for _, candidate := range []string{key, strings.TrimSuffix(key, SecretFileSuffix)} {
		if _, known := LookupKey(candidate); known && strings.HasPrefix(key, ListenerPrefix) {
			return key
		}
	}
	return ""
}

// scopedName registers a key with a listener prefix, and returns the spelling under which its value is stored.
func (v *Values) scopedName(name string) string {
	if _, seen := v.scoped[FoldKey(name)]; !seen {
		v.scoped[FoldKey(name)] = name
	}
	return v.scoped[FoldKey(name)]
}

// forListener returns the name under which the value of key for a scope is stored: the name with the listener prefix if
// that is set, otherwise key.
// A scope is a listener such as "INTERNAL", or a listener and a mechanism: "INTERNAL.PLAIN".
func (v *Values) forListener(scope, key string) string {
	if name, set := v.scoped[FoldKey(ListenerPrefix+scope+"."+key)]; set {
		return name
	}
	return key
}

// scopedKeys returns the keys that are set with a listener prefix, sorted by name.
func (v *Values) scopedKeys() []Key {
	var list []Key
	for _, name := range slices.Sorted(maps.Values(v.scoped)) {
		list = append(list, v.values[name].Key)
	}
	return list
}

// checkAuthenticationScopes rejects authentication settings that miss their listener. After a typo in the prefix of
// listener.name.internal.ssl.client.auth, that listener would accept clients without a certificate.
func (v *Values) checkAuthenticationScopes(listeners []Listener) error {
	const mapKey, mechanisms = "listener.security.protocol.map", "sasl.enabled.mechanisms"
	if v.word(UnenforcedKey) == "accept" {
		return nil
	}
	protocols, _ := ParseProtocols(v.text(mapKey)) // Load has validated the value
	// A file that several nodes share can configure listeners that this one does not have.
	names := slices.Concat(slices.Collect(maps.Keys(protocols)),
		v.list("controller.listener.names"), []string{v.controllerListener()})
	for _, l := range listeners {
		names = append(names, l.Name)
		if key := v.forListener(l.Name, mechanisms); protocols[l.Name] == "" && l.Name != l.Protocol && v.text(key) != "" {
			return v.problem(key, "add "+l.Name+":SASL_SSL or "+l.Name+":PLAINTEXT to "+mapKey,
				"listener %s has no security protocol, and would default to PLAINTEXT", l.Name)
		}
	}
	for _, scoped := range v.scopedKeys() {
		for _, key := range []string{"ssl.client.auth", mechanisms} {
			applies := func(listener string) bool { return v.forListener(listener, key) == scoped.Name }
			if strings.HasSuffix(scoped.Name, "."+key) && !slices.ContainsFunc(names, applies) {
				return v.problem(scoped.Name, "write "+ListenerPrefix+"NAME."+key+" with a name from listeners, or remove the key",
					"no such listener")
			}
		}
	}
	return nil
}

// checkScopes returns a warning for each key whose prefix names no listener of this process.
func (v *Values) checkScopes() (warnings []string) {
	listeners, _ := ParseListeners(v.text("listeners")) // Load has validated the value
	listeners = append(listeners, Listener{Name: v.controllerListener()})
	if v.flag("admin.tls") {
		listeners = append(listeners, Listener{Name: adminListener})
	}
	for _, key := range v.scopedKeys() {
		named := func(l Listener) bool { return strings.HasPrefix(FoldKey(key.Name), FoldKey(ListenerPrefix+l.Name+".")) }
		if !slices.ContainsFunc(listeners, named) {
			warnings = append(warnings, fmt.Sprintf("%s (%s) has no effect, because this process has no such listener",
				key.Name, v.Source(key.Name)))
		}
	}
	return warnings
}
