// Package brokers has the commands that maintain brokers and their replicas: broker, balance, reassign, elect and
// feature.
package brokers
