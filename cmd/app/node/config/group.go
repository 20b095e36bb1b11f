package config

import (
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
)

// GroupProtocol holds the settings of KIP-848 groups, except for the timeouts, which a group can override.
type GroupProtocol struct {
	// Enabled is set if clients may use group.protocol=consumer.
	Enabled bool
	// MembersMax is the maximum size of a group.
	MembersMax int32
	// Assignors lists the assignors that members may choose. The first is the default.
	Assignors []string
	// Upgrade and Downgrade allow the conversion of a group that has members, from classic and back.
	Upgrade, Downgrade bool
}

// assignorNames maps the values of group.consumer.assignors to assignors. Kafka also accepts the names of its classes.
var assignorNames = map[string]string{
	"uniform": "uniform", "org.apache.kafka.coordinator.group.assignor.UniformAssignor": "uniform",
	"range": "range", "org.apache.kafka.coordinator.group.assignor.RangeAssignor": "range",
}

var (
	assignorList   = listOf("a list of uniform and range; Skiff cannot load Java classes", func(name string) bool { return assignorNames[name] != "" })
	groupProtocols = listOf("a list of classic, consumer, share and streams",
		oneOf("classic", "consumer", "share", "streams").ok)
)

// listOf accepts a list that has at least one item, and only items that pass ok.
func listOf(want string, ok func(item string) bool) kind {
	return kind{want: want, typ: topicconfig.TypeList, ok: func(s string) bool {
		list := SplitList(s)
		return len(list) > 0 && !slices.ContainsFunc(list, func(item string) bool { return !ok(item) })
	}}
}

func readGroupProtocol(v *Values) GroupProtocol {
	policy := v.word("group.consumer.migration.policy")
	p := GroupProtocol{
		Enabled:    slices.ContainsFunc(v.list("group.coordinator.rebalance.protocols"), func(name string) bool { return strings.EqualFold(name, "consumer") }),
		MembersMax: v.int32("group.consumer.max.size"),
		Upgrade:    policy == "bidirectional" || policy == "upgrade",
		Downgrade:  policy == "bidirectional" || policy == "downgrade",
	}
	for _, name := range v.list("group.consumer.assignors") {
		p.Assignors = append(p.Assignors, assignorNames[name])
	}
	return p
}

// unservedProtocols returns a warning for each group protocol that is enabled, but not implemented.
func unservedProtocols(v *Values) (warnings []string) {
	for _, name := range v.list("group.coordinator.rebalance.protocols") {
		if strings.EqualFold(name, "share") || strings.EqualFold(name, "streams") {
			warnings = append(warnings,
				"group.coordinator.rebalance.protocols has "+name+", which has no effect: Skiff serves only classic and consumer")
		}
	}
	return warnings
}

// readGroupDefaults returns the defaults and bounds of group configs that are set. The controller checks a group's
// configs against its own values, and each broker applies its own.
func readGroupDefaults(v *Values) (topicconfig.Static, error) {
	static := topicconfig.Static{}
	for _, k := range topicconfig.GroupStaticKeys() {
		if v.given(k.Name) {
			static[k.Name] = v.text(k.Name)
		}
	}
	if err := static.ValidateGroup(nil); err != nil {
		return nil, exit.Usage("change one of these keys", "configuration: %v", err)
	}
	return static, nil
}
