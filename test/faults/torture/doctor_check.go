package torture

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// diagnosisDelayMax is how long a client may fail before `skiff doctor` must name the cause.
const diagnosisDelayMax = 15 * time.Second

// problem is an element of the problems in the output of `skiff doctor -o json`.
type problem struct {
	Kind  string `json:"kind"`
	Cause string `json:"cause"`
	Fix   string `json:"fix"`
}

// diagnosis is one run of `skiff doctor`.
type diagnosis struct {
	began    time.Time
	exitCode int
	Problems []problem `json:"problems"`
	output   string
}

// site is what a fault has hit: one node, or the two ends of a link.
type site []int32

// isNamedBy reports whether the cause of a problem names all nodes of the site. A number in a list of replicas or in an
// address does not count.
func (s site) isNamedBy(p problem) bool {
	return !slices.ContainsFunc(s, func(id int32) bool {
		return !regexp.MustCompile(fmt.Sprintf(`\b(broker|node)s? (\d+(, | and ))*%d\b`, id)).MatchString(p.Cause)
	})
}

// check returns an error unless the first problem names one of the sites, because an operator repairs that first. With
// each, the diagnosis must name the other sites too.
func (d diagnosis) check(sites []site, each bool) error {
	if d.exitCode != exit.CodeUnhealthy {
		return fmt.Errorf("doctor exits with %d, want %d", d.exitCode, exit.CodeUnhealthy)
	}
	for _, s := range sites {
		if each && !slices.ContainsFunc(d.Problems, s.isNamedBy) {
			return fmt.Errorf("no problem names %v", s)
		}
	}
	if len(d.Problems) == 0 || !slices.ContainsFunc(sites, func(s site) bool { return s.isNamedBy(d.Problems[0]) }) {
		return fmt.Errorf("the first problem names none of %v", sites)
	}
	if d.Problems[0].Fix == "" {
		return errors.New("the first problem has no next step")
	}
	return nil
}

// isDue reports whether the diagnosis must name the fault: the prober had failed for diagnosisDelayMax when it began,
// and has not succeeded since.
func (d diagnosis) isDue(after probe) bool {
	return after.err != nil && d.began.Sub(after.since) >= diagnosisDelayMax
}
