// Package quorumcmd implements the quorumd command, which is also available as `skiff quorumd`.
//
// On SIGTERM or SIGINT a leader transfers leadership to a peer, and the process exits with 0. After a fatal error it
// exits with 70 if a restart can help, and with 78 otherwise.
package quorumcmd
