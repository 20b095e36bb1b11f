package topicconfig

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// serverSchema lists all dynamic broker configs under their broker-level names, sorted.
var serverSchema = func() []Key {
	var keys []Key
	for _, k := range schema {
		if k.ServerName != "" {
			keys = append(keys, k.onServer())
		}
	}
	for _, k := range slices.Concat(brokerOnly, connectionLimits, brokerUnused, balanceKeys) {
		k.ServerName = k.Name
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b Key) int { return cmp.Compare(a.Name, b.Name) })
	return keys
}()

// onServer returns the key under its broker-level name.
func (k Key) onServer() Key {
	k.Name = k.ServerName
	return k
}

// ServerKeys returns all dynamic broker configs, sorted by name.
func ServerKeys() []Key { return slices.Clone(serverSchema) }

// LookupServer finds a key by its broker-level name. The result has that name in Name too.
func LookupServer(name string) (Key, bool) {
	if k, ok := find(serverSchema, name); ok {
		return k, true
	}
	m := listenerKey.FindStringSubmatch(name)
	if m == nil {
		return Key{}, false
	}
	k, ok := find(serverSchema, m[1])
	k.Name, k.ServerName, k.Unlisted = name, name, true
	return k, ok
}

// Dynamic returns the value of a broker config for one broker, if it is set for that broker or for the cluster.
func Dynamic(img *fsm.Image, node int32, name string) (Value, bool) {
	key, ok := LookupServer(name)
	v := key.serverChain(img, Static(nil).On(node))[0]
	return v, ok && v.Source != SourceDefault
}

// ValidateServer is like Validate for a dynamic config of a broker or of the cluster.
func ValidateServer(name, value string) error {
	key, ok := LookupServer(name)
	if !ok {
		return unknownServerKey(name)
	}
	return key.Validate(value)
}

func unknownServerKey(name string) error {
	if k, ok := Lookup(name); ok && k.ServerName != "" {
		return fmt.Errorf("%s is a topic config; the broker config is called %s", name, k.ServerName)
	} else if ok {
		return fmt.Errorf("%s can be set only on a topic", name)
	}
	if instead := insteadOfDynamic(name); instead != "" {
		return fmt.Errorf("%.60q is not a dynamic broker config in Skiff; %s", name, instead)
	}
	if near := nearestOf(serverSchema, name); near != "" {
		return fmt.Errorf("%.60q is not a dynamic broker config; did you mean %s?", name, near)
	}
	return fmt.Errorf("%.60q is not a dynamic broker config; a static one is set in the broker's configuration file", name)
}

// Server returns the Chain of every dynamic broker config, sorted by name. static[NodeID] selects the broker.
func Server(img *fsm.Image, static Static) [][]Value {
	keys, names := ServerKeys(), slices.Sorted(maps.Keys(static))
	for _, e := range slices.Concat(img.Configs(fsm.BrokerResource("")), img.Configs(fsm.BrokerResource(static[NodeID]))) {
		names = append(names, e.Key)
	}
	for _, name := range names {
		k, known := LookupServer(name)
		if i, listed := slices.BinarySearchFunc(keys, name, func(k Key, name string) int { return cmp.Compare(k.Name, name) }); known && !listed {
			keys = slices.Insert(keys, i, k) // a config of a single listener
		}
	}
	lists := make([][]Value, 0, len(keys))
	for _, k := range keys {
		lists = append(lists, k.serverChain(img, static))
	}
	return lists
}

// Schema holds the functions for the configs of one type of resource.
type Schema struct {
	// Lookup finds a key by the name that it has on the resource.
	Lookup func(name string) (Key, bool)
	// Validate checks one config.
	Validate func(name, value string) error
}

// SchemaOf returns the schema of a topic, a group, or else a broker or the cluster.
func SchemaOf(r fsm.ConfigResource) Schema {
	switch r {
	case fsm.TopicResource(r.Name):
		return Schema{Lookup, Validate}
	case fsm.GroupResource(r.Name):
		return Schema{LookupGroup, ValidateGroup}
	}
	return Schema{LookupServer, ValidateServer}
}
