// Package invariants supports run-time checks of the numbered invariants in docs/internals/invariants.md
// (docs/internals/design/tools.md#invariants).
//
// The checks run only in builds with the tag "invariants": tests, the simulator and torture runs. Each package keeps
// its checks in invariants.go and calls them like this, so that the compiler removes them from releases:
//
//	if invariants.Enabled {
//		p.assertOffsets()
//	}
//
// A check must hold for any input from the network or the disk. It fails only because of a bug.
package invariants

import "fmt"

// Marker starts the message of every Violation. The test harness searches process logs for it.
const Marker = "invariant violated"

// Violation is the value that a failed check panics with.
type Violation struct {
	// Invariant is the number in docs/internals/invariants.md.
	Invariant int
	Detail    string
}

// Error returns for example "invariant violated: I16: high watermark 7 is outside the log".
func (v *Violation) Error() string { return fmt.Sprintf("%s: I%d: %s", Marker, v.Invariant, v.Detail) }

// Failf panics with a *Violation.
func Failf(invariant int, format string, args ...any) {
	panic(&Violation{Invariant: invariant, Detail: fmt.Sprintf(format, args...)})
}

// Repanic panics again if recovered is a *Violation. Code that recovers from panics must call it. Otherwise a violation
// would fail only one request, the client would retry, and the test would pass.
func Repanic(recovered any) {
	if v, ok := recovered.(*Violation); ok {
		panic(v)
	}
}

// Catch calls f and returns the violation that f panics with, or nil. Other panics continue.
func Catch(f func()) (violation *Violation) {
	defer func() {
		recovered := recover()
		if violation, _ = recovered.(*Violation); violation == nil && recovered != nil {
			panic(recovered)
		}
	}()
	f()
	return nil
}

// Expect fails the test t unless f violates the given invariant.
func Expect(t interface{ Errorf(string, ...any) }, invariant int, f func()) {
	if v := Catch(f); v == nil || v.Invariant != invariant {
		t.Errorf("got %v, want a violation of I%d", v, invariant)
	}
}
