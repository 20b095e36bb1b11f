// Package partlog imports more than the standard library.
package partlog

import (
	"example.com/breaches/brokerd/replica" // want depguard
)

// Size is anything to use.
const Size = replica.Lag
