package torture

import (
	"errors"
	"flag"
	"sync"
	"testing"
	"time"
)

var (
	hold     = flag.Duration("hold", 0, "how long the prober must fail in each outage; 0 ends an outage when doctor has named it")
	clusters = flag.Int("clusters", 5, "number of outages at a time, each with its own cluster")
)

// TestDoctorNamesWhatMakesAClientFail is what `make outages` runs.
func TestDoctorNamesWhatMakesAClientFail(t *testing.T) {
	// An outage mostly waits, so more can run at a time than t.Parallel allows.
	slots := make(chan struct{}, *clusters)
	var all sync.WaitGroup
	defer all.Wait()
	for _, o := range Outages() {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(o.Name, func(t *testing.T) { RunOutage(t, o, *hold) })
		})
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
		if err := d.check(c.sites); (err == nil) != c.right {
			t.Errorf("%s: the check returns %v", c.name, err)
		}
	}
	d, failed := diagnosis{began: time.Now()}, errors.New("failed")
	if !d.isDue(probe{err: failed, since: d.began.Add(-15 * time.Second)}) || d.isDue(probe{err: failed, since: d.began.Add(-14 * time.Second)}) {
		t.Error("a diagnosis is not due after exactly 15 s")
	}
}
