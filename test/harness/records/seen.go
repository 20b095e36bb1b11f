package records

import "fmt"

// Violations that only a live consumer can detect.
const (
	// Vanished: a consumed record is no longer at its offset in the log.
	Vanished Kind = "vanished"
	// StepBack: a consumer received the same offset twice.
	StepBack Kind = "step back"
	// Told: a client received an unexpected error.
	Told Kind = "told of an error"
)

// CheckSeen compares the records that a live consumer received with the final log. Consumers read only below the high
// watermark, so these records must still be there (I17).
func CheckSeen(consumer string, seen, kept []Read) []Violation {
	at := make(map[place]ID, len(kept))
	for _, r := range kept {
		if r.Damage == "" {
			at[place{r.Partition, r.Offset}] = r.ID
		}
	}
	violations := checkReadOrder(consumer, seen)
	for _, r := range seen {
		id, there := at[place{r.Partition, r.Offset}]
		switch where := fmt.Sprintf("%s read record %v at partition %d offset %d", consumer, r.ID, r.Partition, r.Offset); {
		case r.Damage != "":
			violations = append(violations, Violation{Changed, where + ": " + r.Damage})
		case !there:
			violations = append(violations, Violation{Vanished, where + ", where nothing is now"})
		case id != r.ID:
			violations = append(violations, Violation{Vanished, fmt.Sprintf("%s, where %v is now", where, id)})
		}
	}
	return violations
}

// checkReadOrder checks that a consumer received consecutive offsets in each partition.
func checkReadOrder(consumer string, seen []Read) []Violation {
	var violations []Violation
	next := map[int32]int64{}
	for _, r := range seen {
		want, begun := next[r.Partition]
		switch {
		case begun && r.Offset < want:
			violations = append(violations,
				Violation{StepBack, fmt.Sprintf("%s: partition %d: offset %d after %d", consumer, r.Partition, r.Offset, want-1)})
		case begun && r.Offset > want:
			violations = append(violations,
				Violation{Gap, fmt.Sprintf("%s: partition %d: offset %d after %d", consumer, r.Partition, r.Offset, want-1)})
		}
		next[r.Partition] = r.Offset + 1
	}
	return violations
}
