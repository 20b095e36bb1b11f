// Package growth measures how the costs of a broker grow with its number of partitions. It starts real processes,
// prints the figures, and asserts none. Run it with `make bench SUITE=growth`; it needs Linux.
package growth
