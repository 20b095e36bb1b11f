package records

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// The kinds of violation in a history of topics.
const (
	// Unexplained: the operations on a name are not linearizable.
	Unexplained Kind = "unexplained"
	// Undecided: the linearizability check timed out.
	Undecided Kind = "undecided"
	// IDTwice: one topic id was given to two topics (I10).
	IDTwice Kind = "id twice"
)

// TopicID names one topic forever.
type TopicID [16]byte

// Verb is the kind of an operation on a topic name.
type Verb string

// The verbs.
const (
	Create Verb = "create"
	Delete Verb = "delete"
	Find   Verb = "find"
)

// Outcome is the result that the caller saw.
type Outcome string

// The outcomes.
const (
	// Done: it was created, deleted or found.
	Done Outcome = "done"
	// Refused: the topic already exists (Create), or does not exist (Delete and Find).
	Refused Outcome = "refused"
	// NotDone: the response said that the operation had no effect.
	NotDone Outcome = "not done"
	// Unknown: the operation may have taken effect, or may do so later.
	Unknown Outcome = "unknown"
)

// TopicOp is one operation on a topic name. All times are nanoseconds on the same clock.
type TopicOp struct {
	Client  int
	Name    string
	Verb    Verb
	Outcome Outcome
	// ID of the topic that was created or found, if the outcome is Done.
	ID TopicID
	// Call and Return are the times of the request and the response.
	Call, Return int64
}

// String returns the operation as one line.
func (o TopicOp) String() string {
	return fmt.Sprintf("%s %s by %d: %s %.4x [%v, %v]",
		o.Verb, o.Name, o.Client, o.Outcome, o.ID[:], time.Duration(o.Call), time.Duration(o.Return))
}

// CheckTopics checks that the operations on each name are linearizable. End the history with a Find of each name: it
// reveals lost creations, and creations that took effect despite NotDone.
func CheckTopics(ops []TopicOp, within time.Duration) []Violation {
	violations := checkIDs(ops)
	byName := map[string][]porcupine.Operation{}
	for _, op := range ops {
		if op.Outcome != NotDone { // these must have no effect, so the model ignores them
			byName[op.Name] = append(byName[op.Name], operation(op))
		}
	}
	model := topicModel.ToModel()
	for name, history := range byName {
		switch porcupine.CheckOperationsTimeout(model, history, within) {
		case porcupine.Ok:
		case porcupine.Unknown:
			violations = append(violations, Violation{Undecided, fmt.Sprintf("topic %s: %d operations", name, len(history))})
		case porcupine.Illegal:
			violations = append(violations, Violation{Unexplained, fmt.Sprintf("topic %s: %s", name, tell(history))})
		}
	}
	slices.SortFunc(violations, func(a, b Violation) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Detail, b.Detail)) })
	return violations
}

// checkIDs checks that no two creations returned the same id.
func checkIDs(ops []TopicOp) []Violation {
	var violations []Violation
	first := map[TopicID]TopicOp{}
	for _, op := range ops {
		if op.Verb != Create || op.Outcome != Done {
			continue
		}
		if before, twice := first[op.ID]; twice {
			violations = append(violations, Violation{IDTwice, fmt.Sprintf("%v, and %v", before, op)})
			continue
		}
		first[op.ID] = op
	}
	return violations
}

// operation converts op for porcupine. An operation with an unknown outcome never returns.
func operation(op TopicOp) porcupine.Operation {
	ends := op.Return
	if op.Outcome == Unknown {
		ends = math.MaxInt64
	}
	return porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: ends}
}

// tellMax is how many operations a violation prints.
const tellMax = 12

// tell formats the end of a history.
func tell(history []porcupine.Operation) string {
	slices.SortFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	text := fmt.Sprintf("%d operations, the last of them", len(history))
	for _, o := range history[max(0, len(history)-tellMax):] {
		text += fmt.Sprintf("\n    %v", o.Input)
	}
	return text
}

// register is the state of a topic name. The id is unknown if the creation got no response.
type register struct {
	taken bool
	known bool
	id    TopicID
}

// topicModel specifies the legal results of operations on one topic name, for the linearizability checker.
var topicModel = porcupine.NondeterministicModel{
	Init:  func() []any { return []any{register{}} },
	Step:  func(state, input, _ any) []any { return stepTopic(state.(register), input.(TopicOp)) },
	Equal: func(a, b any) bool { return a == b },
}

// stepTopic returns the possible next states. The result is empty if the outcome is impossible in r.
func stepTopic(r register, op TopicOp) []any {
	if op.Outcome == Unknown {
		switch {
		case op.Verb == Create && !r.taken:
			return []any{r, register{taken: true}}
		case op.Verb == Delete && r.taken:
			return []any{r, register{}}
		default:
			return []any{r}
		}
	}
	wantTaken := (op.Outcome == Done) == (op.Verb != Create) // only Create succeeds on an unused name
	if r.taken != wantTaken {
		return nil
	}
	switch {
	case op.Outcome == Refused:
		return []any{r}
	case op.Verb == Create:
		return []any{register{taken: true, known: true, id: op.ID}}
	case op.Verb == Delete:
		return []any{register{}}
	case r.known && r.id != op.ID:
		return nil
	default:
		return []any{register{taken: true, known: true, id: op.ID}}
	}
}
