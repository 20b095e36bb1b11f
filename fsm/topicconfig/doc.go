// Package topicconfig defines the dynamic configs of topics, groups and brokers, and resolves their effective values. It is pure.
//
// The controller uses it to validate configs, and brokers use it to look them up, so both agree on every default.
//
// The order of precedence is that of Kafka (KIP-226): topic config, dynamic broker config, dynamic cluster default,
// static config of the process, built-in default. Below the topic level a key has its broker name, for example
// log.retention.ms for retention.ms.
//
// Every topic config of Kafka is accepted. Key.NoEffect marks those that do nothing in Skiff. A value is rejected if
// ignoring it would change what consumers see (docs/internals/design/metadata.md#topic-configs).
package topicconfig
