package torture

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"sync"
	"testing"
	"time"
)

var (
	hold = flag.Duration("hold", 0,
		"how long the prober must fail in each outage; 0 ends an outage when doctor has named it")
	only     = flag.String("outages", "", "regular expression that selects outages by name")
	clusters = flag.Int("clusters", 5, "number of clusters that share the outages")
)

// play runs a script under the load and the checks of a torture run.
// The load is lower, because several runs share the machine.
func play(t *testing.T, o Options, script func(*stage)) {
	t.Helper()
	o.script, o.slowdown = script, 8
	if *hold > 0 {
		o.slowdown = 3
	}
	report := Run(t, o)
	t.Logf("summary: %s", report.Summary())
	if !report.OK() {
		t.Error(report.Shown())
	}
}

// TestDoctorNamesWhatMakesAClientFail is what `make long SUITE=outages` runs.
func TestDoctorNamesWhatMakesAClientFail(t *testing.T) {
	// All timeouts keep their defaults, because they decide what doctor can know after 15 s.
	// A restarted broker soon leads again.
	o := Options{Secure: true, Set: []string{"leader.imbalance.check.interval.seconds=1"}}
	selected, list := regexp.MustCompile(*only), outages()
	todo := make(chan outage, len(list))
	for _, one := range list {
		if selected.MatchString(one.name) {
			todo <- one
		}
	}
	close(todo)
	if len(todo) == 0 {
		t.Fatalf("no outage matches %q", *only)
	}
	// An outage mostly waits, so more can run at a time than t.Parallel allows.
	var all sync.WaitGroup
	defer all.Wait()
	for i := range min(*clusters, len(todo)) {
		all.Go(func() {
			t.Run(fmt.Sprint("cluster", i), func(t *testing.T) {
				play(t, o, func(s *stage) {
					if *hold > 0 {
						s.viewer = startViewer(t, s.toolFlags)
					}
					for one := range todo {
						s.hold(one, *hold)
					}
				})
			})
		})
	}
}

func TestTheExaminerFindsADoctorThatIsWrong(t *testing.T) {
	silent := diagnosis{}
	blame := func(cause string) diagnosis {
		return diagnosis{exitCode: 10, Problems: []problem{{Cause: cause, Fix: "start it"}}}
	}
	for _, c := range []struct {
		name    string
		failing time.Duration
		answer  diagnosis
		right   bool
	}{
		{"silent during a short failure", failingLeast, silent, true},
		{"silent during a long failure", diagnosisDelayMax, silent, false},
		{"names another broker", diagnosisDelayMax, blame("broker 3 is fenced"), false},
		{"names the broker", diagnosisDelayMax, blame("broker 2 is fenced"), true},
	} {
		failure, now := errors.New("timed out"), time.Now()
		p := &prober{round: func(context.Context, uint32) error { return failure }, last: probe{
			err: failure, ended: now, since: now.Add(-c.failing),
		}}
		e := newExaminer(p, func(context.Context) diagnosis { c.answer.began = now; return c.answer }, t.Logf)
		e.expect("kill b2", site{2})
		e.examine(t.Context())
		report := newReport(Options{})
		if report.examined(e.failures()); report.ProberFailures != 1 || report.OK() != c.right {
			t.Errorf("%s: the report is %s", c.name, report.Summary())
		}
	}
}

func TestTheExaminerFindsADoctorThatNeverReturnsToZero(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	e := newExaminer(&prober{round: func(context.Context, uint32) error { return nil }}, func(context.Context) diagnosis {
		stop()
		return diagnosis{exitCode: 10}
	}, t.Logf)
	if err := e.awaitHealthy(ctx); err == nil {
		t.Error("the cluster counts as healthy, although doctor exits with 10")
	}
}

func TestTheCheckOfADiagnosisFindsWrongOnes(t *testing.T) {
	const link, down = "broker 3 cannot connect to broker 2 at 10.213.7.2:9094", "broker 2 is fenced"
	for _, c := range []struct {
		name     string
		exitCode int
		causes   []string
		sites    []site
		right    bool
	}{
		{"the link", 10, []string{link}, []site{{2, 3}}, true},
		{"two nodes", 10, []string{"nodes 101 and 102 do not answer", down}, []site{{102}, {2}}, true},
		{"no problem found", 0, nil, []site{{2}}, false},
		{"another exit code", 1, []string{down}, []site{{2}}, false},
		{"another broker", 10, []string{"broker 21 is fenced"}, []site{{2}}, false},
		{"only a symptom", 10, []string{"partition t-2 has the ISR 1, 2 at 10.213.7.2"}, []site{{2}}, false},
		{"one end of the link", 10, []string{down, "broker 3 is fenced"}, []site{{2, 3}}, false},
		{"a healthy broker first", 10, []string{"broker 1 is fenced", down}, []site{{2}}, false},
		{"one of two faults", 10, []string{down}, []site{{2}, {3}}, false},
	} {
		d := diagnosis{exitCode: c.exitCode}
		for _, cause := range c.causes {
			d.Problems = append(d.Problems, problem{Cause: cause, Fix: "repair it"})
		}
		if err := d.check(c.sites, true); (err == nil) != c.right {
			t.Errorf("%s: the check returns %v", c.name, err)
		}
	}
	d, failed := diagnosis{began: time.Now()}, errors.New("failed")
	if !d.isDue(probe{err: failed, since: d.began.Add(-15 * time.Second)}) ||
		d.isDue(probe{err: failed, since: d.began.Add(-14 * time.Second)}) {
		t.Error("a diagnosis is not due after exactly 15 s")
	}
}
