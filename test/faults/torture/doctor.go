package torture

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness/records"
)

// Misdiagnosed: `skiff doctor` did not name the fault that made the prober fail.
const Misdiagnosed records.Kind = "misdiagnosed"

const (
	// failingLeast is how long the prober must fail before doctor runs. A change of leader is shorter.
	failingLeast = 2 * time.Second
	// monitor is the principal that runs doctor in a secure cluster. It has only Describe on the cluster.
	monitor = "monitor"
)

// incident is what the prober and doctor saw between two moments at which the cluster was healthy.
type incident struct {
	faults []string
	sites  []site
	// held is set until an outage is repaired. Doctor must then name every site. Otherwise one is enough, because some
	// may have recovered, and a random fault may be harmless.
	held bool

	// worst is the prober's longest failure.
	worst probe
	// named is the start of the last correct diagnosis.
	named time.Time
	// answer is the first problem of the first correct diagnosis that was due, or else of the first correct one.
	answer string
	// due counts the diagnoses that had to be correct. wrong describes the first that was not.
	due   int
	wrong error
	// healthyAfter is the time from the repair until the prober succeeded and doctor exited with 0.
	healthyAfter time.Duration
}

func (i *incident) name() string { return cmp.Or(strings.Join(i.faults, ", "), "no fault") }

func (i *incident) String() string {
	text := fmt.Sprintf("%s: the prober failed for %v: %v\n", i.name(), tenths(i.worst.failedFor()), i.worst.err)
	if i.wrong != nil {
		text += fmt.Sprintf("    %s: %v\n", Misdiagnosed, i.wrong)
	}
	return text + i.answer + fmt.Sprintf("    %d diagnoses were due; doctor exited with 0 again %v after the repair",
		i.due, tenths(i.healthyAfter))
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// examiner checks `skiff doctor` against the prober. Whenever the prober has failed for 15 s, doctor must exit with 10
// and name what the fault hit. After the repair it must exit with 0.
type examiner struct {
	prober   *prober
	diagnose func(context.Context) diagnosis
	log      func(format string, args ...any)
	running  sync.WaitGroup

	// mu guards incidents and their fields. The last one is still open.
	mu        sync.Mutex
	incidents []*incident
}

func newExaminer(p *prober, diagnose func(context.Context) diagnosis, log func(string, ...any)) *examiner {
	return &examiner{prober: p, diagnose: diagnose, log: log, incidents: []*incident{{}}}
}

// start runs the prober until ctx is done, and doctor whenever the prober fails.
func (e *examiner) start(ctx context.Context) {
	e.running.Go(func() { e.prober.run(ctx) })
	e.running.Go(func() {
		for ; ctx.Err() == nil; rest(ctx, lull) {
			e.examine(ctx)
		}
	})
}

// update calls change with the open incident, and returns that.
func (e *examiner) update(change func(*incident)) *incident {
	e.mu.Lock()
	defer e.mu.Unlock()
	open := e.incidents[len(e.incidents)-1]
	change(open)
	return open
}

// expect announces a fault, and what it hits.
func (e *examiner) expect(fault string, sites ...site) {
	e.update(func(i *incident) { i.faults, i.sites = append(i.faults, fault), append(i.sites, sites...) })
}

// examine runs doctor once if the prober is failing.
func (e *examiner) examine(ctx context.Context) {
	before := e.prober.state()
	i := e.update(func(i *incident) { i.worst = longerFailure(i.worst, before) })
	if before.failedFor() < failingLeast {
		return
	}
	d := e.diagnose(ctx)
	e.mu.Lock()
	wrong := d.check(i.sites, i.held)
	e.mu.Unlock()
	after := e.prober.state()
	if wrong != nil && d.isDue(after) {
		// The cluster may have recovered before doctor looked.
		after = e.prober.probe(context.WithoutCancel(ctx), confirmTimeout)
	}
	if ctx.Err() != nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	failing := d.began.Sub(before.since)
	if wrong == nil {
		if i.named = d.began; i.answer == "" || i.due == 0 && d.isDue(after) {
			i.answer = fmt.Sprintf("    doctor, after %v: %s: %s\n", tenths(failing), d.Problems[0].Kind, d.Problems[0].Cause)
		}
	}
	if d.isDue(after) {
		i.due++
		if wrong != nil && i.wrong == nil {
			i.wrong = fmt.Errorf("%s: the prober has failed for %v (%w), but %w:\n%s",
				i.name(), tenths(failing), after.err, wrong, d.output)
		}
	}
}

// awaitDiagnosis waits for a diagnosis that began after the prober had failed for hold, and failingLeast after this
// call.
func (e *examiner) awaitDiagnosis(ctx context.Context, hold time.Duration) error {
	injected := time.Now()
	rest(ctx, hold)
	return await(ctx, "doctor names the fault", func(context.Context) (err error) {
		p := e.prober.state()
		e.update(func(i *incident) {
			if i.wrong == nil && (p.err == nil || i.named.Sub(injected) < failingLeast || i.named.Sub(p.since) < hold) {
				err = fmt.Errorf("the prober has failed for %v", p.failedFor())
			}
		})
		return err
	})
}

// awaitHealthy waits until the prober succeeds and doctor exits with 0. That ends the incident.
func (e *examiner) awaitHealthy(ctx context.Context) error {
	repaired := time.Now()
	err := await(ctx, "the prober succeeds and doctor exits with 0", func(context.Context) error {
		if p := e.prober.probe(ctx, confirmTimeout); p.err != nil {
			rest(ctx, lull)
			return fmt.Errorf("prober: %w", p.err)
		}
		if d := e.diagnose(ctx); d.exitCode != 0 {
			rest(ctx, lull)
			return fmt.Errorf("doctor exits with %d:\n%s", d.exitCode, d.output)
		}
		return nil
	})
	if err != nil {
		return err
	}
	var ended incident
	e.update(func(i *incident) {
		i.healthyAfter = time.Since(repaired)
		ended, e.incidents = *i, append(e.incidents, &incident{})
	})
	if ended.worst.err != nil {
		e.log("    %v", &ended)
	}
	return nil
}

// failures waits for the last diagnosis, and returns the incidents in which the prober failed.
func (e *examiner) failures() []*incident {
	e.running.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.incidents), func(i *incident) bool { return i.worst.err == nil })
}

// doctor returns a function that runs `skiff doctor`. It does not pass the cluster's directory, because `skiff up`
// would tell doctor the fault.
func (s *stage) doctor(binary string, secure bool) func(context.Context) diagnosis {
	args := []string{"--controllers", strings.Join(s.cluster.Controllers(), ",")}
	if secure {
		dir, path := s.cluster.Secrets().PKI(), filepath.Join(s.cluster.Dir(), monitor+".properties")
		s.skiff("pki", "--out", string(dir), "create", "--clients", monitor)
		s.skiff("acl", "add", "--allow-principal", "User:CN="+monitor, "--operation", "describe", "--cluster")
		s.must(os.WriteFile(path, fmt.Appendf(nil,
			"security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location=%s\ntls.ca.file=%s\n",
			dir.Path(monitor, pki.KeystoreFile), dir.Path(monitor, pki.CAFile)), 0o600))
		args = append(args, "--command-config", path)
	}
	s.toolFlags, args = args, append([]string{"doctor", "-o", "json"}, args...)
	return func(ctx context.Context) diagnosis {
		d, cmd := diagnosis{began: time.Now()}, exec.CommandContext(ctx, binary, args...)
		var stdout, stderr bytes.Buffer
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		err := cmd.Run()
		if d.exitCode = cmd.ProcessState.ExitCode(); d.exitCode == exit.CodeUnhealthy {
			err = json.Unmarshal(stdout.Bytes(), &d)
		}
		d.output = stdout.String() + stderr.String()
		if err != nil && !errors.As(err, new(*exec.ExitError)) {
			d.output += err.Error()
		}
		return d
	}
}
