// Package voters has the commands that create a quorum, show it and change its voters. Package restore has the other
// subcommands of quorum.
package voters
