package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// history is what an application did from one start to its end.
type history struct {
	// acked has the offsets that the producer was told.
	acked, read []record
}

// parseHistory reads the lines "acked PARTITION OFFSET VALUE" and "read ...". A line "failed ..." is an error.
func parseHistory(output string) (h history, _ error) {
	for line := range strings.Lines(output[:strings.LastIndex(output, "\n")+1]) {
		var r record
		what, rest, _ := strings.Cut(line, " ")
		_, err := fmt.Sscan(rest, &r.partition, &r.offset, &r.value)
		switch {
		case what == "acked" && err == nil:
			h.acked = append(h.acked, r)
		case what == "read" && err == nil:
			h.read = append(h.read, r)
		case what == "acked" || what == "read" || what == "failed":
			return h, fmt.Errorf("the application printed %q", line)
		}
	}
	return h, nil
}

// checkLog returns an error unless a log has exactly the acknowledged records, each at the offset of its response.
func checkLog(log []record, runs []history) error {
	acked := map[string]record{}
	for _, h := range runs {
		for _, r := range h.acked {
			acked[r.value] = r
		}
	}
	for _, r := range log {
		if told, ok := acked[r.value]; !ok {
			return fmt.Errorf("%v is repeated, or was not acknowledged", r)
		} else if told != r {
			return fmt.Errorf("%v was acknowledged as %v", r, told)
		}
		delete(acked, r.value)
	}
	if len(acked) > 0 {
		return fmt.Errorf("%d records are lost, such as %v", len(acked), acked[slices.Min(slices.Collect(maps.Keys(acked)))])
	}
	return nil
}

// checkGroup returns an error unless each run continues exactly where the one before has ended. Within a run, the
// consumer may return to a record of that run, as it does when a failure starts a rebalance.
func checkGroup(log []record, runs []history) error {
	unread := map[int32][]record{}
	for _, r := range log {
		unread[r.partition] = append(unread[r.partition], r)
	}
	readIn := map[record]int{}
	for run, h := range runs {
		for _, r := range h.read {
			if earlier, ok := readIn[r]; ok && earlier != run {
				return fmt.Errorf("%v was read twice, in runs %d and %d", r, earlier, run)
			} else if ok {
				continue
			}
			next := unread[r.partition]
			if len(next) == 0 || next[0] != r {
				return fmt.Errorf("run %d read %v, but the next record is %v", run, r, next[:min(len(next), 1)])
			}
			readIn[r], unread[r.partition] = run, next[1:]
		}
	}
	return nil
}

func TestCheckersFindEachFault(t *testing.T) {
	a, b, c := record{0, 0, "a"}, record{0, 1, "b"}, record{0, 3, "c"}
	log := []record{a, b, c}
	acked := []history{{acked: []record{a, b}}, {acked: []record{c}}}
	reads := func(first, second []record) []history { return []history{{read: first}, {read: second}} }
	_, failed := parseHistory("acked 0 0 a\nfailed timeout\n")
	for want, err := range map[string]error{
		"are lost":                    checkLog([]record{a, c}, acked),
		"is repeated":                 checkLog([]record{a, b, c, {0, 4, "c"}}, acked),
		"was acknowledged as {0 3 c}": checkLog([]record{a, b, {0, 2, "c"}}, acked),
		"was acknowledged as {0 0 a}": checkLog([]record{b, c, {1, 0, "a"}}, acked),
		"read twice":                  checkGroup(log, reads([]record{a, b}, []record{b, c})),
		"next record is [{0 1 b}]":    checkGroup(log, reads([]record{a}, []record{c})),
		"next record is [{0 3 c}]":    checkGroup(log, reads([]record{a, b}, []record{{0, 3, "other"}})),
		"failed timeout":              failed,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the result is %v, want an error with %q", err, want)
		}
	}
	must(t, checkLog(log, acked))
	must(t, checkGroup(log, reads([]record{a, b, a, b}, []record{c})))
}
