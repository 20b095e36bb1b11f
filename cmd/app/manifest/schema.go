package manifest

import (
	"encoding/json"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// schema is a part of a JSON Schema.
type schema = map[string]any

// Schema returns the JSON Schema of the file, for editors. [Load] checks more, such as the ranges of configs.
func Schema() ([]byte, error) {
	text := func(doc string) schema { return schema{"type": "string", "minLength": 1, "description": doc} }
	number := func(least int, doc string) schema {
		return schema{"type": "integer", "minimum": least, "description": doc}
	}
	list := func(items schema) schema { return schema{"type": "array", "items": items} }
	server := configsSchema(topicconfig.ServerKeys())
	server["patternProperties"] = schema{`^listener\.name\.`: schema{}}
	acl := schema{
		"principal": text("For example User:alice, or User:* for all users."),
		"host":      text("An IP address, a range, or *."),
		"pattern":   schema{"enum": []string{"literal", "prefixed"}},
		"allow":     list(schema{"enum": operations}), "deny": list(schema{"enum": operations}),
	}
	for _, key := range resourceKeys {
		acl[key] = text("The name of the resource. The cluster has the name kafka-cluster.")
	}
	quota, limits := schema{}, schema{}
	for key := range quotaKeys {
		quota[key] = text("A name, or " + defaultName + ".")
	}
	for _, key := range limitKeys {
		limits[key] = schema{"type": []string{"number", "string"}, "exclusiveMinimum": 0}
	}
	quota["limits"] = object(limits)
	file := object(schema{
		"scope": object(schema{
			"kinds":  list(schema{"enum": AllKinds}),
			"prefix": text("--prune removes only objects whose names begin with this."),
		}, "kinds"),
		"as_of":   number(0, "The metadata offset of an export of the past. Applying such a file is an undo."),
		"cluster": schema{"anyOf": []schema{object(schema{"configs": server}), {"type": "array", "maxItems": 0}}},
		"brokers": list(object(schema{"id": number(0, "The node id."), "configs": server}, "id")),
		"topics": list(object(schema{
			"name": text("The topic's name."), "id": text("A deleted topic with this id is undeleted."),
			"state":              schema{"enum": []string{"present", "absent"}, "description": "absent deletes the topic."},
			"partitions":         number(1, "It can only grow."),
			"replication_factor": number(1, "A change starts a paced move."),
			"configs":            configsSchema(topicconfig.Keys()),
		}, "name")),
		"groups": list(object(schema{"name": text("The group id."), "configs": configsSchema(topicconfig.GroupKeys())},
			"name")),
		"users": list(object(schema{
			"name": text("The SCRAM user, without User:."), "mechanism": schema{"enum": mechanisms},
			"password_file": text("The file with the password, relative to this file."),
			"password_env":  text("The environment variable with the password."),
		}, "name")),
		"acls": list(object(acl, "principal")), "quotas": list(object(quota)),
	})
	file["$schema"] = "http://json-schema.org/draft-07/schema#"
	file["title"] = "The file of skiff export and skiff apply"
	return json.MarshalIndent(file, "", "  ")
}

func object(properties schema, required ...string) schema {
	return schema{
		"type": "object", "properties": properties, "additionalProperties": false,
		"required": append([]string{}, required...),
	}
}

func configsSchema(keys []topicconfig.Key) schema {
	properties := schema{}
	for _, k := range keys {
		if !ofMoves(k.Name) {
			properties[k.Name] = schema{"type": []string{"string", "number", "boolean"}, "description": k.Doc}
		}
	}
	return object(properties)
}
