package torture

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/test/harness"
)

// `make long SUITE=outages` checks the same for every kind of outage.
func TestAllViewsGiveTheCommandThatRestartsAKilledBroker(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 2})
	w := startViewer(t, []string{"--data", c.Dir()})
	c.Kill("b2")
	v, err := w.awaitAgreement(t.Context(), 2)
	if err != nil || !strings.HasPrefix(v.page.Verdict.Command.String(), "skiff node restart b2") {
		t.Errorf("got %+v: %v", v, err)
	}
}

func TestTheCheckOfTheViewsFindsEachDifference(t *testing.T) {
	for name, change := range map[string]func(*views){
		"":                  func(*views) {},
		"doctor is silent":  func(v *views) { v.doctor.Problems = nil },
		"explain is silent": func(v *views) { v.explained[0].Because = nil },
		"explain's cause":   func(v *views) { v.explained[0].Because[0] = "broker 3 is silent for 5s" },
		"explain's step":    func(v *views) { v.explained[0].Needs[0] = "send heartbeats" },
		"overview's cause":  func(v *views) { v.overview.Verdict.Headline = "Everything works." },
		"page's step":       func(v *views) { v.page.Verdict.Detail = "Wait." },
		"page's command":    func(v *views) { v.page.Verdict.Command = strings.Fields("skiff explain broker 2") },
	} {
		p := finding.New(finding.NodeDown, advice.Next("run `skiff node restart b2`"), "broker 2 is silent for 5s").Of(2)
		v := &views{broker: 2, explained: []explain.Explanation{{Because: []string{"broker 2 is silent for 1m2s"}, Needs: []string{p.Fix}}}}
		v.doctor.Problems, v.page.Verdict = []*finding.Finding{p}, verdict{"Broker 2 is silent for 6.5s.", p.Fix, p.Command}
		v.overview = v.page
		if change(v); (v.check() == nil) != (name == "") {
			t.Errorf("%q: the check returns %v", name, v.check())
		}
	}
}
