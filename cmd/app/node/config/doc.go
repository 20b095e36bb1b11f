// Package config loads and validates the configuration of quorumd and brokerd, and defines their exit codes.
//
// Keys have Kafka's names where Kafka has the same setting, so Kafka's property files work unchanged. The order of
// precedence, applied key by key, is:
//
//	flag         --set key=value, or a shortcut such as --node-id
//	environment  SKIFF_NODE_ID, then KAFKA_NODE_ID, for node.id
//	file         .properties, or YAML with the same keys
//	default
//
// Every value records its source, so that errors and `skiff config print` can point to the file and line. Kafka keys
// that Skiff does not use are listed in one warning. An unknown key is an error that suggests the closest match.
//
// [Load] validates each key on its own. [LoadQuorum] and [LoadBroker] also check how the keys fit together, and return
// typed structs. The environment and the host name come from [Input], so that tests can replace them.
package config
