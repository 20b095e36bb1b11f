// Package session is what all commands share. A [Session] holds the shared flags, finds the cluster and its credentials,
// and sends requests. A [Mutation] is a change with its dry run. The package also checks arguments.
package session
