package monitoring

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/test/harness"
)

// patience bounds each wait. Prometheus needs 5 s before its first scrape.
const patience = time.Minute

// server is the URL of a Prometheus.
type server string

// startPrometheus scrapes a cluster with the jobs of docs/operate/monitoring.md.
func startPrometheus(t *testing.T, c *harness.Cluster) server {
	var jobs []object
	for _, role := range []string{"quorum", "broker"} {
		var targets []string
		for _, n := range c.Nodes() {
			if n.Role == role {
				targets = append(targets, n.Admin)
			}
		}
		jobs = append(jobs,
			object{"job_name": "skiff-" + role, "static_configs": []object{
				{"targets": targets, "labels": object{"cluster": "production"}},
			}})
	}
	config, err := yaml.Marshal(object{"global": object{"scrape_interval": "1s"}, "scrape_configs": jobs})
	must(t, err)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), config, 0o600))
	address, err := freeport.Address()
	must(t, err)
	cmd := exec.Command("prometheus", "--config.file", filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address)
	harness.StartProcess(t, cmd, filepath.Join(c.Dir(), "logs", "prometheus.log"))
	return server("http://" + address)
}

type sample struct {
	Metric map[string]string
	// Value holds the time and the value as text.
	Value [2]any
}

func (s server) query(query string) ([]sample, error) {
	resp, err := (&http.Client{Timeout: patience}).PostForm(string(s)+"/api/v1/query", url.Values{"query": {query}})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct{ Result []sample }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		return nil, errors.Join(err, fmt.Errorf("%s: %s %s", query, resp.Status, body.Error))
	}
	return body.Data.Result, nil
}

var errNoData = errors.New("no data")

// wantData returns errNoData unless a query returns a number, and all its series have the given labels.
func (s server) wantData(query string, labels ...string) error {
	result, err := s.query(query)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(result, func(s sample) bool { return s.Value[1] != "NaN" }) {
		return fmt.Errorf("%w for %s", errNoData, query)
	}
	for _, label := range labels {
		if slices.ContainsFunc(result, func(s sample) bool { return s.Metric[label] == "" }) {
			return fmt.Errorf("%w with the label %s for %s", errNoData, label, query)
		}
	}
	return nil
}

var (
	// defaults replaces the variables of a dashboard, as Grafana does.
	defaults    = strings.NewReplacer("$cluster", "production", "$topic", ".*", "$group", ".*", "$__rate_interval", "1m")
	legendLabel = regexp.MustCompile(`\{\{(\w+)\}\}`)
	labelValues = regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	groupedBy   = regexp.MustCompile(`\bby \(([^)]*)\)`)
	comparison  = regexp.MustCompile(` (==|!=|<|>|<=|>=) `)
)

// target is a query of a panel.
type target struct{ Expr, LegendFormat string }

// readTargets returns the queries of the committed dashboard, including those of its variables.
func readTargets(t *testing.T) (targets []target) {
	var file struct {
		Panels []struct {
			Type, Title string
			Targets     []target
		}
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	text, err := os.ReadFile(dashboardFile)
	must(t, err)
	must(t, json.Unmarshal(text, &file))
	for _, p := range file.Panels {
		if targets = append(targets, p.Targets...); p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("the panel %q has no query", p.Title)
		}
	}
	if len(targets) == 0 {
		t.Fatal("the dashboard has no panel")
	}
	for _, v := range file.Templating.List {
		if v.Type == "query" {
			m := labelValues.FindStringSubmatch(v.Query)
			targets = append(targets, target{m[1], "{{" + m[2] + "}}"})
		}
	}
	return targets
}

func (s server) checkTarget(q target) error {
	return s.wantData(defaults.Replace(q.Expr), submatches(legendLabel, q.LegendFormat)...)
}

// checkAlert checks that each metric of a rule exists, with the labels that the rule uses. With "bool" after each
// comparison, the whole rule must return data too. It returns none if the labels of two operands do not match.
func (s server) checkAlert(r rule) error {
	printed := submatches(templateLabel, r.Annotations.Summary)
	labels := slices.Clone(printed)
	for _, list := range submatches(groupedBy, r.Expr) {
		labels = append(labels, strings.Split(list, ", ")...)
	}
	for _, metric := range selector.FindAllString(r.Expr, -1) {
		if err := s.wantData(metric, labels...); err != nil {
			return err
		}
	}
	return s.wantData(comparison.ReplaceAllString(r.Expr, " $1 bool "), printed...)
}

// exporterTargets are the kinds of query in the dashboards of kafka_exporter and Strimzi.
var exporterTargets = []target{
	{`sum(kafka_consumergroup_lag{job="skiff-broker", topic=~"$topic"}) by (consumergroup, topic)`, "{{consumergroup}} {{topic}}"},
	{`sum(kafka_consumergroup_lag{consumergroup=~"$group"}) by (consumergroup, topic, partition)`, "{{partition}}"},
	{`sum(delta(kafka_consumergroup_current_offset{topic=~"$topic"}[5m])/5) by (consumergroup, topic)`, "{{consumergroup}} {{topic}}"},
	{`sum(rate(kafka_topic_partition_current_offset{topic=~"$topic"}[1m])) by (topic)`, "{{topic}}"},
	{`kafka_topic_partition_current_offset - kafka_topic_partition_oldest_offset`, "{{topic}} {{partition}}"},
	{`sum by (topic) (kafka_topic_partitions{topic=~"$topic"})`, "{{topic}}"},
}

// createMirrorWithoutFile creates a mirror that the brokers cannot start. Only a mirror has the metrics of mirrors.
func createMirrorWithoutFile(t *testing.T, c *harness.Cluster) {
	source := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	file := filepath.Join(t.TempDir(), "old.properties")
	must(t, os.WriteFile(file, []byte("bootstrap.servers="+source.BootstrapServers()[0]), 0o600))
	_, err := c.Skiff("mirror", "create", "old", "--topics", ".*", "--source-config", file)
	if err == nil || !strings.Contains(err.Error(), "mirror.config.dir") {
		t.Fatalf("want an error that names mirror.config.dir, got %v", err)
	}
}

// The cluster has TLS and ACLs, and its brokers have no right on topics.
func TestPrometheusScrapesACluster(t *testing.T) {
	needProgram(t, "prometheus")
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 3, Secure: true, Set: []string{
		"admin.metrics.lag.interval.ms=500", "offsets.topic.num.partitions=3",
		"transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
	}})
	s := startPrometheus(t, c)
	startWorkload(t, c)
	t.Run("the lag is that of kafka-consumer-groups.sh", func(t *testing.T) { compareLag(t, c, s) })
	t.Run("every panel has data", func(t *testing.T) {
		for _, q := range append(readTargets(t), exporterTargets...) {
			harness.Eventually(t, patience, "a panel", func() error { return s.checkTarget(q) })
		}
		for _, q := range []target{
			{`kafka_consumer_group_lag`, ""}, {`kafka_consumergroup_lag`, "{{group}}"},
			{`kafka_consumergroup_lag{cluster="test"}`, ""}, {`sum(up) * 0 / 0`, ""},
		} {
			if err := s.checkTarget(q); !errors.Is(err, errNoData) {
				t.Errorf("the wrong query %+v: %v", q, err)
			}
		}
	})
	t.Run("every alert has its metrics and labels", func(t *testing.T) {
		createMirrorWithoutFile(t, c)
		harness.Eventually(t, patience, "the mirror's problem", func() error {
			return s.wantData("skiff_mirror_problems > 0", "mirror")
		})
		for _, r := range readRules(t) {
			harness.Eventually(t, patience, r.Alert, func() error { return s.checkAlert(r) })
		}
		for _, expr := range []string{
			`skiff_disk_low == 1 or skiff_disk_full == 1`, `up{job="skiff"} == 0`,
			`max by (node) (skiff_disk_low) > 0`, `skiff_broker_log_dir_full > skiff_broker_fenced`,
		} {
			if err := s.checkAlert(rule{Expr: expr}); !errors.Is(err, errNoData) {
				t.Errorf("the wrong rule %s: %v", expr, err)
			}
		}
	})
}
