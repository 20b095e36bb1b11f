// Package restore has the commands that save, read and restore the metadata: snapshot, log, elect --awaiting, and
// quorum recover, awaiting, confirm and rejoin.
package restore
