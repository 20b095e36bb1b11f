// Package brokercmd implements the brokerd command, which is also available as `skiff brokerd`.
//
// On SIGTERM or SIGINT the broker performs a controlled shutdown and exits with 0. A second signal stops it at once.
// After a fatal error it exits with 70 if a restart can help, and with 78 otherwise.
package brokercmd
