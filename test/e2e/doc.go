// Package e2e tests the promises of the README with real processes and real Kafka clients.
package e2e
