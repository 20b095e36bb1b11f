package torture

import (
	"testing"
	"time"
)

// stage is the cluster of a run, for faults that follow a script. Use it only on the test's goroutine.
type stage struct {
	*system
	t        testing.TB
	work     *workload
	examiner *examiner
	// transactions is nil without Options.Transactions.
	transactions *transactional
	// toolFlags name the cluster for doctor. viewer is nil unless a script compares the views.
	toolFlags []string
	viewer    *viewer
}

// must fails the test if the script itself cannot continue.
func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stage) skiff(args ...string) {
	s.t.Helper()
	_, err := s.cluster.Skiff(args...)
	s.must(err)
}

// hold injects an outage, and repairs it when the prober has failed for d. With a d of 0 the outage ends at the first
// correct diagnosis. It is an error if the prober does not fail.
func (s *stage) hold(o outage, d time.Duration) {
	s.t.Helper()
	ctx := s.t.Context()
	s.examiner.log("outage: %s", o.name)
	s.examiner.expect(o.name, o.sites...)
	s.examiner.update(func(i *incident) { i.held = true })
	repair := o.inject(s)
	if err := s.examiner.awaitDiagnosis(ctx, d); err != nil {
		s.t.Errorf("%s: %v\n%s", o.name, err, s.examiner.diagnose(ctx).output)
	}
	if s.viewer != nil {
		if v, err := s.viewer.awaitAgreement(ctx, victimID); err != nil {
			s.t.Errorf("%s: %v", o.name, err)
		} else {
			s.t.Logf("%s: all views agree: %+v", o.name, v.page.Verdict)
		}
	}
	s.examiner.update(func(i *incident) { i.held = false })
	repair()
	s.must(s.examiner.awaitHealthy(ctx))
	s.must(s.work.awaitProgress(ctx))
}
