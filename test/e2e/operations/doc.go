// Package operations replaces, moves, recovers and upgrades the quorum nodes of real clusters.
package operations
