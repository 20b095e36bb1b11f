package monitoring

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/cli"
)

const alertsFile = "../../../packaging/helm/skiff/files/alerts.yml"

type rule struct {
	Alert, Expr string
	Annotations struct{ Summary, Command string }
}

func readYAML(t *testing.T, path string, into any) {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	must(t, yaml.Unmarshal(text, into))
}

func readRules(t *testing.T) (rules []rule) {
	var file struct{ Groups []struct{ Rules []rule } }
	readYAML(t, alertsFile, &file)
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	if len(rules) == 0 {
		t.Fatal("there are no rules")
	}
	return rules
}

// submatches returns the first group of each match.
func submatches(pattern *regexp.Regexp, text string) (found []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

var templateLabel = regexp.MustCompile(`\$labels\.(\w+)`)

// scenarios is the content of testdata/alerts.yml, which describes its fields.
type scenarios struct {
	Healthy map[string]string
	Cases   []scenario
}

type scenario struct {
	Name, Fires   string
	Minute, Quiet int
	Series        map[string]string
}

func readScenarios(t *testing.T) (s scenarios) {
	readYAML(t, "testdata/alerts.yml", &s)
	return s
}

// checkRule returns an error unless a rule has a command that exists, and a case in which it fires.
func checkRule(r rule, cases []scenario) error {
	if !slices.ContainsFunc(cases, func(c scenario) bool { return c.Fires == r.Alert }) {
		return errors.New("no case in testdata/alerts.yml makes it fire")
	}
	words := strings.Fields(r.Annotations.Command)
	if len(words) < 2 || words[0] != "skiff" {
		return errors.New("it names no skiff command")
	}
	cmd, args, err := cli.Command().Find(words[1:])
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err == nil {
		err = cmd.ValidateArgs(cmd.Flags().Args())
	}
	if err == nil && cmd.HasSubCommands() {
		err = fmt.Errorf("%s needs one of its subcommands", cmd.CommandPath())
	}
	return err
}

func TestEveryAlertHasACaseAndACommand(t *testing.T) {
	rules, cases := readRules(t), readScenarios(t).Cases
	for _, r := range rules {
		if err := checkRule(r, cases); err != nil {
			t.Errorf("%s: %v", r.Alert, err)
		}
	}
	r := rules[0]
	if checkRule(r, nil) == nil {
		t.Error("a rule without a case passes")
	}
	for _, r.Annotations.Command = range []string{
		"", "skiff dctor", "skiff quorum", "skiff quorum stats", "skiff history --snce 1h", "skiff broker describe",
	} {
		if checkRule(r, cases) == nil {
			t.Errorf("the command %q passes", r.Annotations.Command)
		}
	}
}

type object = map[string]any

// promtoolTest converts a case. At its minute exactly one alert must fire, with the labels that its summary prints.
func promtoolTest(c scenario, healthy map[string]string, rules []rule) object {
	all := maps.Clone(healthy)
	maps.Copy(all, c.Series)
	var input []object
	for name, values := range all {
		if !strings.Contains(name, "{") {
			name += "{}"
		}
		labels := `{cluster="production",`
		if !strings.Contains(name, "instance=") {
			labels += `instance="host:1",`
		}
		if !strings.ContainsAny(values, "x ") {
			values += fmt.Sprintf("+0x%d", c.Minute)
		}
		input = append(input, object{"series": strings.Replace(name, "{", labels, 1), "values": values})
	}
	expect := func(minute int, query string, alerts ...object) object {
		return object{"expr": "group by (alertname) (" + query + ")", "eval_time": fmt.Sprint(minute, "m"), "exp_samples": alerts}
	}
	const firing, everFired = `ALERTS{alertstate="firing"}`, `count_over_time(ALERTS{alertstate="firing"}[1d])`
	checks := []object{expect(c.Minute, everFired)}
	if i := slices.IndexFunc(rules, func(r rule) bool { return r.Alert == c.Fires }); c.Fires != "" {
		alert, withLabels := object{
			"labels": `{alertname="` + c.Fires + `"}`, "value": 1,
		}, `ALERTS{alertstate="firing",cluster="production"`
		for _, label := range submatches(templateLabel, rules[max(i, 0)].Annotations.Summary) {
			withLabels += "," + label + `!=""`
		}
		checks = []object{expect(c.Quiet, everFired), expect(c.Minute, firing, alert), expect(c.Minute, withLabels+"}", alert)}
	}
	return object{"name": c.Name + c.Fires, "interval": "1m", "input_series": input, "promql_expr_test": checks}
}

// promtool runs `promtool test rules`.
func promtool(t *testing.T, healthy map[string]string, cases []scenario) error {
	rules := readRules(t)
	var tests []object
	for _, c := range cases {
		tests = append(tests, promtoolTest(c, healthy, rules))
	}
	path, err := filepath.Abs(alertsFile)
	must(t, err)
	text, err := yaml.Marshal(object{"rule_files": []string{path}, "tests": tests})
	must(t, err)
	file := filepath.Join(t.TempDir(), "tests.yml")
	must(t, os.WriteFile(file, text, 0o600))
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func TestAlertsFireOnlyForTheirFault(t *testing.T) {
	needProgram(t, "promtool")
	t.Parallel()
	s := readScenarios(t)
	if err := promtool(t, s.Healthy, s.Cases); err != nil {
		t.Error(err)
	}
	// An alert without input is quiet whatever its rule says.
	names := submatches(selector, strings.Join(slices.Collect(maps.Keys(s.Healthy)), " "))
	for _, r := range readRules(t) {
		for _, name := range submatches(selector, r.Expr) {
			if !slices.Contains(names, name) {
				t.Errorf("%s uses %s, which has no healthy value in testdata/alerts.yml", r.Alert, name)
			}
		}
	}
	for _, wrong := range []scenario{
		{Fires: "SkiffLogDirFull", Minute: 5}, {Minute: 5, Series: map[string]string{"skiff_disk_low": "1"}},
	} {
		if err := promtool(t, s.Healthy, []scenario{wrong}); err == nil || !strings.Contains(err.Error(), "got:") {
			t.Errorf("the wrong case %+v: %v", wrong, err)
		}
	}
}
