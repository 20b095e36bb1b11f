package data

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// configTarget is a config resource: a topic, a group, a broker, or the cluster-wide defaults.
type configTarget struct {
	kind metadatav1.ConfigResourceType
	name string
	// rest holds the arguments after the resource.
	rest []string
}

// parseTarget reads "topic NAME ...", "group ID ...", "broker ID ..." or "cluster ...".
func parseTarget(args []string) (configTarget, error) {
	const usage = "specify topic NAME, group ID, broker ID or cluster"
	if len(args) == 0 {
		return configTarget{}, exit.Usage(usage, "missing resource")
	}
	if slices.Contains(args, "") {
		return configTarget{}, exit.Usage("is a shell variable unset?", "an argument is empty")
	}
	broker := metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER
	switch {
	case args[0] == "cluster":
		return configTarget{kind: broker, rest: args[1:]}, nil
	case len(args) < 2:
		return configTarget{}, exit.Usage(usage, "missing name or id after %s", args[0])
	case args[0] == "topic":
		return configTarget{kind: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC, name: args[1], rest: args[2:]}, nil
	case args[0] == "group":
		return configTarget{kind: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP, name: args[1], rest: args[2:]}, nil
	case args[0] == "broker":
		if _, err := session.ParseBroker(args[1]); err != nil {
			return configTarget{}, err
		}
		return configTarget{kind: broker, name: args[1], rest: args[2:]}, nil
	}
	return configTarget{}, exit.Usage(usage, "unknown resource type %q", args[0])
}

func (t configTarget) resource() fsm.ConfigResource {
	return fsm.ConfigResource{Type: t.kind, Name: t.name}
}

func (t configTarget) String() string { return t.resource().String() }

// lookup reports whether the key is valid for this type of resource.
func (t configTarget) lookup(key string) (known bool) {
	_, known = topicconfig.SchemaOf(t.resource()).Lookup(key)
	return known
}

// unknownKey returns the usage error for an invalid key.
func (t configTarget) unknownKey(key string) error {
	return exit.Usage(t.keysFix(), "%s: %v", t, topicconfig.SchemaOf(t.resource()).Validate(key, ""))
}

// keysFix suggests the command that lists the valid keys.
func (t configTarget) keysFix() string {
	get := "`skiff config get broker ID`"
	switch t.resource() {
	case fsm.TopicResource(t.name):
		get = "`skiff config get topic NAME`"
	case fsm.GroupResource(t.name):
		get = "`skiff config get group ID`"
	}
	return get + " shows the keys and their values"
}

// ConfigCommands returns the subcommands of `skiff config` that act on a running cluster.
func ConfigCommands() []*cobra.Command {
	return []*cobra.Command{configGet(), configChange("set", "KEY=VALUE..."), configChange("unset", "KEY...")}
}
