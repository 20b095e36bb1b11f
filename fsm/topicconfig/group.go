package topicconfig

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// groupKey is a config of a consumer group (KIP-848). The members of such a group cannot set their own timeouts.
type groupKey struct {
	Key
	// floor and ceiling are the static configs that bound the value.
	floor, ceiling Key
}

// newGroupKey defines consumer.NAME, its default group.consumer.NAME, and the bounds of both.
func newGroupKey(name, doc string, least int64, defaults [3]string) groupKey {
	key := func(name, value string) Key {
		return Key{Name: name, ServerName: name, Type: TypeInt, Default: value, Doc: doc, min: least, max: math.MaxInt32}
	}
	k := groupKey{
		floor:   key("group.consumer.min."+name, defaults[0]),
		Key:     key("group.consumer."+name, defaults[1]),
		ceiling: key("group.consumer.max."+name, defaults[2]),
	}
	k.Name = "consumer." + name
	return k
}

var (
	assignmentInterval = newGroupKey("assignment.interval.ms",
		"The minimum time between two assignments of a KIP-848 consumer group, in milliseconds.",
		0, [3]string{"0", "1000", "15000"})
	heartbeatInterval = newGroupKey("heartbeat.interval.ms",
		"How often the members of a KIP-848 consumer group send a heartbeat, in milliseconds.",
		1, [3]string{"5000", "5000", "15000"})
	sessionTimeout = newGroupKey("session.timeout.ms",
		"How long a member of a KIP-848 consumer group may go without a heartbeat, in milliseconds.",
		1, [3]string{"45000", "45000", "60000"})

	groupSchema = []groupKey{assignmentInterval, heartbeatInterval, sessionTimeout}
)

// GroupKeys returns all group configs, sorted by name.
func GroupKeys() []Key {
	keys := make([]Key, len(groupSchema))
	for i, k := range groupSchema {
		keys[i] = k.Key
	}
	return keys
}

// GroupStaticKeys returns the static configs that hold the defaults and the bounds of the group configs.
func GroupStaticKeys() []Key {
	var keys []Key
	for _, k := range groupSchema {
		keys = append(keys, k.onServer(), k.floor, k.ceiling)
	}
	return keys
}

// LookupGroup finds a group config by its name.
func LookupGroup(name string) (Key, bool) { return find(GroupKeys(), name) }

// GroupChain is like Chain for a group config.
func GroupChain(img *fsm.Image, static Static, group string, key Key) []Value {
	return key.chainOf(img, static, fsm.GroupResource(group), SourceGroup)
}

// ValidateGroup is like Validate for a group config. It does not check the bounds; see [Static.ValidateGroup].
func ValidateGroup(name, value string) error {
	if key, ok := LookupGroup(name); ok {
		return key.Validate(value)
	}
	if slices.ContainsFunc([]string{"share.", "streams.", "errors.deadletterqueue."}, func(p string) bool { return strings.HasPrefix(name, p) }) {
		return fmt.Errorf("%.60q is not supported: Skiff has no share groups and no streams groups", name)
	}
	if near := nearestOf(GroupKeys(), name); near != "" {
		return fmt.Errorf("%.60q is not a group config; did you mean %s?", name, near)
	}
	return fmt.Errorf("%.60q is not a group config", name)
}

// ValidateGroup checks the valid configs of one group against the bounds in s, and against each other. With no configs
// it checks the defaults in s.
func (s Static) ValidateGroup(configs map[string]string) error {
	value := func(k groupKey) (name string, n int64) {
		if own, ok := configs[k.Name]; ok {
			return k.Name, whole(own)
		}
		return k.ServerName, s.number(k.Key)
	}
	for _, k := range groupSchema {
		if name, n := value(k); n < s.number(k.floor) || n > s.number(k.ceiling) {
			return fmt.Errorf("%s=%d: must be from %s (%d) to %s (%d)",
				name, n, k.floor.Name, s.number(k.floor), k.ceiling.Name, s.number(k.ceiling))
		}
	}
	session, sessionMs := value(sessionTimeout)
	if heartbeat, heartbeatMs := value(heartbeatInterval); sessionMs <= heartbeatMs {
		return fmt.Errorf("%s=%d: must be above %s (%d)", session, sessionMs, heartbeat, heartbeatMs)
	}
	return nil
}

// GroupSettings holds the effective configs of a KIP-848 consumer group.
type GroupSettings struct {
	// SessionTimeout is how long a member may go without a heartbeat. It is above HeartbeatInterval.
	SessionTimeout, HeartbeatInterval time.Duration
	// AssignmentInterval is the minimum time between two target assignments (KIP-1263). It may be 0.
	AssignmentInterval time.Duration
}

// OfGroup returns the settings of a group. It applies the bounds in static, because the controller may have checked the
// group's configs against other bounds. It is fast enough for every heartbeat.
func OfGroup(img *fsm.Image, static Static, group string) GroupSettings {
	bounded := func(k groupKey) time.Duration {
		ms := whole(GroupChain(img, static, group, k.Key)[0].Value)
		return milliseconds(min(max(ms, static.number(k.floor)), static.number(k.ceiling)))
	}
	s := GroupSettings{bounded(sessionTimeout), bounded(heartbeatInterval), bounded(assignmentInterval)}
	if s.HeartbeatInterval >= s.SessionTimeout { // every member would expire
		s.HeartbeatInterval = s.SessionTimeout / 2
	}
	return s
}

// number returns the static value of an integer config, or its default.
func (s Static) number(k Key) int64 {
	if value, ok := s[k.ServerName]; ok && k.Validate(value) == nil {
		return whole(value)
	}
	return whole(k.Default)
}

// whole parses an integer that has passed validation.
func whole(value string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	return n
}
