package harness

import (
	"cmp"
	"math/rand/v2"
)

// SeedOrNew returns the seed of a flag, or a new one if the flag is 0. Only `make long` passes 0: the default of the
// flag is a fixed seed, so that a change cannot fail by chance.
func SeedOrNew(flag uint64) uint64 { return cmp.Or(flag, rand.Uint64N(1_000_000)+1) }
