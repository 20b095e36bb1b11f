package fsm

import "fmt"

// Violation is the error for an invalid record or image.
type Violation struct {
	// Invariant is the number in docs/internals/invariants.md. It is 0 for other problems, such as a malformed record.
	Invariant int
	// Object names the invalid object, for example "partition foo-0".
	Object string
	// Detail describes the problem.
	Detail string
}

// Error returns for example "I8: partition foo-0: leader 3 is not in ISR [1 2]".
func (v *Violation) Error() string {
	if v.Invariant == 0 {
		return fmt.Sprintf("%s: %s", v.Object, v.Detail)
	}
	return fmt.Sprintf("I%d: %s: %s", v.Invariant, v.Object, v.Detail)
}

func violation(invariant int, object, format string, args ...any) *Violation {
	return &Violation{Invariant: invariant, Object: object, Detail: fmt.Sprintf(format, args...)}
}
