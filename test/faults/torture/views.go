package torture

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

// views is what doctor, explain and the console say about one broker at about the same time.
type views struct {
	broker         int32
	doctor         doctor.Report
	explained      []explain.Explanation
	overview, page struct{ Verdict verdict }
}

// verdict is the top of a page of the console.
type verdict struct {
	Headline, Detail string
	Command          advice.Args
}

// changing matches what differs between two observations of one fault: durations, sizes, repetitions, and the ports of
// dialers.
var changing = regexp.MustCompile(`([\d.]+(ms|s|m|h))+\b|[\d.]+ [kmg]?i?b\b|:\d+->|\d+ times`)

func says(text, want string) bool {
	steady := func(s string) string { return changing.ReplaceAllString(strings.ToLower(s), "") }
	return strings.Contains(steady(text), steady(want))
}

// check returns an error unless the overview shows doctor's first problem, and explain and the broker's page begin with
// the first that concerns the broker. It compares what a reader sees.
func (v *views) check() error {
	i := slices.IndexFunc(v.doctor.Problems, func(p *finding.Finding) bool {
		return p.Everything || slices.Contains(p.Brokers, v.broker)
	})
	if i < 0 || len(v.explained) != 1 || len(v.explained[0].Because) == 0 || len(v.explained[0].Needs) == 0 {
		return fmt.Errorf("doctor or explain has no cause or next step for broker %d: %v, %v",
			v.broker, v.doctor.Problems, v.explained)
	}
	want, e := v.doctor.Problems[i], v.explained[0]
	if !says(e.Because[0], want.Cause) || e.Needs[0] != want.Fix {
		return fmt.Errorf("doctor says %q, and explain %q; %q", want, e.Because[0], e.Needs[0])
	}
	return errors.Join(v.overview.Verdict.check(v.doctor.Problems[0]), v.page.Verdict.check(want))
}

// check compares a page with a finding. If doctor has no command, a page may only offer to explain.
func (v verdict) check(want *finding.Finding) error {
	sameCommand := slices.Equal(v.Command, want.Command) ||
		want.Command == nil && strings.HasPrefix(v.Command.String(), "skiff explain ")
	if text := v.Headline + " " + v.Detail; !says(text, want.Cause) || !says(text, want.Fix) || !sameCommand {
		return fmt.Errorf("doctor says %q, and the console %+v", want, v)
	}
	return nil
}

// viewer reads the views of a cluster.
type viewer struct {
	binary, console string
	// flags name the cluster.
	flags []string
}

// startViewer starts a console, which runs until the end of the test.
func startViewer(t testing.TB, flags []string) *viewer {
	t.Helper()
	w := &viewer{harness.Binary(t), harness.FreeAddress(t), flags}
	cmd := exec.Command(w.binary, append([]string{"console", "--listen", w.console}, flags...)...)
	harness.StartProcess(t, cmd, filepath.Join(t.TempDir(), "console.log")).AwaitLine(t, w.console)
	return w
}

// awaitAgreement repeats the comparison, because a fault develops: for example, the controller fences a silent broker.
func (w *viewer) awaitAgreement(ctx context.Context, broker int32) (v *views, err error) {
	err = await(ctx, "doctor, explain and the console agree", func(context.Context) error {
		v = &views{broker: broker}
		var errs [3]error
		var all sync.WaitGroup
		all.Go(func() { errs[0] = w.run(ctx, &v.doctor, "doctor") })
		all.Go(func() { errs[1] = w.run(ctx, &v.explained, "explain", "broker", fmt.Sprint(broker)) })
		errs[2] = errors.Join(w.get("/", &v.overview), w.get(fmt.Sprint("/brokers/", broker), &v.page))
		all.Wait()
		return cmp.Or(errors.Join(errs[:]...), v.check())
	})
	return v, err
}

func (w *viewer) run(ctx context.Context, result any, args ...string) error {
	cmd := exec.CommandContext(ctx, w.binary, slices.Concat(args, w.flags, []string{"-o", "json"})...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, _ := cmd.Output() // the exit code has the error
	if code := cmd.ProcessState.ExitCode(); code != exit.CodeUnhealthy {
		return fmt.Errorf("%s exits with %d: %s%s", args[0], code, out, &stderr)
	}
	return json.Unmarshal(out, result)
}

func (w *viewer) get(path string, result any) error {
	resp, err := (&http.Client{Timeout: time.Minute}).Get("http://" + w.console + path + "?format=json")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(result)
}
