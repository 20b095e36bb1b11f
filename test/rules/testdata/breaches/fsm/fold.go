// Package fsm breaks the rules of a pure package.
package fsm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"example.com/breaches/brokerd/partlog" // want depguard
)

// Kind is a record kind.
type Kind int

// The kinds.
const (
	KindA Kind = iota
	KindB
)

// Now asks the clock.
func Now() time.Time { return time.Now() } // want forbidigo

// Roll uses the global generator.
func Roll() int { return rand.IntN(partlog.Size) } // want forbidigo

// Fair uses the given generator, which is allowed.
func Fair(r *rand.Rand) int { return r.IntN(6) }

// Pid calls the operating system.
func Pid() int { return os.Getpid() } // want forbidigo

// Print writes to standard output.
func Print() { fmt.Println("x") } // want forbidigo

// Locked waits.
type Locked struct {
	mu sync.Mutex // want forbidigo
}

// Lock waits.
func (l *Locked) Lock() { l.mu.Lock() }

// Word forgets a kind.
func Word(k Kind) string {
	switch k { // want exhaustive
	case KindA:
		return "a"
	default:
		return "?"
	}
}
