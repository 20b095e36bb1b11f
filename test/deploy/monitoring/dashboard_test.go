package monitoring

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/cog/variants"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"

	"github.com/skiffmq/skiff/internal/pagetest"
)

const dashboardFile = "../../../packaging/helm/skiff/files/dashboard.json"

// row answers one question with numbers, and with charts below them. Each kind fills whole lines.
type row struct {
	question string
	numbers  []number
	charts   []chart
}

// number is a single value. It has a colour only while it needs attention.
type number struct {
	title, help, unit, query string
	steps                    []dashboard.Threshold
}

// chart has pairs of a legend and a query.
type chart struct {
	title, help, unit string
	queries           []string
}

const neutral = "text"

func above(limit float64, colour string) []dashboard.Threshold {
	return []dashboard.Threshold{{Color: neutral}, {Value: &limit, Color: colour}}
}

func below(limit float64, colour string) []dashboard.Threshold {
	return []dashboard.Threshold{{Color: colour}, {Value: &limit, Color: neutral}}
}

const (
	byTopic = `{topic=~"$topic"}`
	byGroup = `{consumergroup=~"$group", topic=~"$topic"}`
	// daysLeft is at most 365, so that a disk which does not fill up has a value too.
	daysLeft = `clamp((skiff_broker_log_dir_free_bytes - skiff_broker_log_dir_reserve_bytes) / clamp_min(-deriv(skiff_broker_log_dir_free_bytes[6h]), 0.001) / 86400, 0, 365)`
)

// percentiles returns the queries for the median and the 99th percentile of a request.
func percentiles(histogram, request string) []string {
	buckets := `, sum by (le) (rate(` + histogram + `_bucket{request="` + request + `"}[$__rate_interval])))`
	return []string{"99th percentile", "histogram_quantile(0.99" + buckets, "median", "histogram_quantile(0.5" + buckets}
}

func trafficOf(counter string) []string {
	return []string{"{{topic}}", `topk(20, sum by (topic) (rate(` + counter + byTopic + `[$__rate_interval])))`}
}

// rows is the content of the dashboard. inCluster adds the cluster to every metric.
var rows = []row{
	{"Is the cluster well?", []number{
		{"Active controllers", "There must be exactly one. Run skiff quorum status.", "none",
			`sum(kafka_controller_kafkacontroller_activecontrollercount)`, append(below(1, "red"), above(2, "red")[1])},
		{"Voters that may fail", "At 0, the quorum stops if one more voter fails. Run skiff quorum status.",
			"none", `max(skiff_quorum_failure_tolerance)`, below(1,
				"orange")},
		{"Fenced brokers", "Run skiff broker list.", "none", `max(kafka_controller_kafkacontroller_fencedbrokercount)`, above(1, "orange")},
		{"Offline partitions", "They have no leader. Run skiff doctor.", "none",
			`max(kafka_controller_kafkacontroller_offlinepartitionscount)`, above(1,
				"red")},
		{"Below min ISR", "These partitions reject writes with acks=all. Run skiff doctor.",
			"none", `sum(kafka_server_replicamanager_underminisrpartitioncount)`, above(1,
				"red")},
		{"Under-replicated", "Partitions with a replica that is not in sync. Run skiff doctor.",
			"none", `sum(kafka_server_replicamanager_underreplicatedpartitions)`, above(1,
				"orange")},
		{"Partitions moving", "Run skiff reassign list.", "none", `sum(kafka_server_replicamanager_reassigningpartitions)`, nil},
		{"Left to move", "An estimate of the bytes that new replicas still have to copy.", "bytes", `sum(skiff_broker_reassignment_remaining_bytes)`, nil},
	}, []chart{
		{"Errors in responses", "Clients retry many of them, such as NOT_LEADER_OR_FOLLOWER after an election.", "cps",
			[]string{
				"{{request}} {{error}}",
				`sum by (request, error) (rate(kafka_network_requestmetrics_errors_total[$__rate_interval])) > 0`,
			}},
		{"Follower lag", "Records that each broker has not copied from the leaders yet.", "short", []string{
			"broker {{follower}}", `sum by (follower) (skiff_broker_follower_lag_records)`,
		}},
		{"Processes by version", "A process that is down is missing here.", "none", []string{
			"{{job}} {{version}}", `count by (job, version) (skiff_build_info)`,
		}},
	}},
	{"How much traffic does each topic have?", nil, []chart{
		{"Records in", "The 20 busiest topics. (other) sums the topics above admin.metrics.topics.max.", "cps", trafficOf("skiff_broker_topic_messages_in_total")},
		{"Bytes in", "From producers, after compression.", "Bps", trafficOf("skiff_broker_topic_bytes_in_total")},
		{"Bytes out", "To consumers, without replication.", "Bps", trafficOf("skiff_broker_topic_bytes_out_total")},
	}},
	{"How long do requests take?", nil, []chart{
		{"Produce", "With acks=all, it includes the wait for the followers.",
			"s", percentiles("skiff_broker_request_duration_seconds",
				"Produce")},
		{"Fetch of consumers", "Without the wait for new records.", "s", percentiles("skiff_broker_fetch_work_seconds", "FetchConsumer")},
		{"Fetch of followers", "Without the wait for new records.", "s", percentiles("skiff_broker_fetch_work_seconds", "FetchFollower")},
	}},
	{"How far behind are the consumers?", []number{
		{"Longest lag", "Age of the oldest record that a group has not committed. Run skiff group list.",
			"s", `max(skiff_consumergroup_lag_seconds` +
				byGroup + `)`, above(300, "orange")},
		{"Partitions with unknown lag", "The charts omit their topics. Run skiff doctor.",
			"none", `sum(skiff_consumergroup_lag_unknown_partitions` +
				byGroup + `)`, above(1, "orange")},
		{"Topics summed as (other)", "The most on one broker. Raise admin.metrics.topics.max to see them.",
			"none", `max(skiff_broker_metrics_topics_over_limit)`, above(1,
				"orange")},
	}, []chart{
		{"Lag in seconds", "Age of the oldest record that the group has not committed. Run skiff explain group GROUP.", "s",
			[]string{
				"{{consumergroup}} in {{topic}}",
				`topk(20, max by (consumergroup, topic) (skiff_consumergroup_lag_seconds` + byGroup + `))`,
			}},
		{"Lag in records", "The sum of the column LAG in kafka-consumer-groups.sh.", "short",
			[]string{
				"{{consumergroup}} in {{topic}}",
				`topk(20, max by (consumergroup, topic) (kafka_consumergroup_lag_sum` + byGroup + `))`,
			}},
		{"Lag by partition",
			"The 20 partitions that are furthest behind. (all) sums a topic above admin.metrics.partitions.max.", "short",
			[]string{
				"{{consumergroup}} in {{topic}}-{{partition}}",
				`topk(20, max by (consumergroup, topic, partition) (kafka_consumergroup_lag` + byGroup + `))`,
			}},
	}},
	{"When is a disk full?", []number{
		{"Days until the first disk is full",
			"At the rate of the last 6 hours. 365 means a year or more.", "none", `floor(min(` +
				daysLeft + `))`, below(7, "red")},
		{"Least free space", "Run skiff broker list.", "percentunit",
			`min(skiff_broker_log_dir_free_bytes / skiff_broker_log_dir_capacity_bytes)`, below(0.1,
				"red")},
		{"Size of all replicas", "Run skiff topic list.", "bytes", `sum(kafka_log_log_size)`, nil},
	}, []chart{
		{"Days until full", "At the rate of the last 6 hours. 365 means a year or more.", "none", []string{
			"{{instance}} {{dir}}", daysLeft,
		}},
		{"Free space", "Of the file system of each log directory.", "bytes", []string{
			"{{instance}} {{dir}}", `skiff_broker_log_dir_free_bytes`,
		}},
		{"Topic size", "The 20 largest topics, with all their replicas.", "bytes", []string{
			"{{topic}}", `topk(20, sum by (topic) (kafka_log_log_size` + byTopic + `))`,
		}},
	}},
}

// selector matches a metric in PromQL, with its label matchers.
var selector = regexp.MustCompile(`\b((?:kafka|skiff)_\w+|up)\b(?:\{([^}]*)\})?`)

func inCluster(query string) string {
	return strings.ReplaceAll(selector.ReplaceAllString(query, `$1{cluster="$$cluster", $2}`), ", }", "}")
}

var source = common.DataSourceRef{Type: new("prometheus"), Uid: new("${datasource}")}

const gridWidth = 24

func (n number) panel() *stat.PanelBuilder {
	if n.steps == nil {
		n.steps = []dashboard.Threshold{{Color: neutral}}
	}
	return stat.NewPanelBuilder().Title(n.title).Description(n.help).Unit(n.unit).Height(3).Datasource(source).
		WithTarget(prometheus.NewDataqueryBuilder().RefId("A").Expr(inCluster(n.query)).Instant()).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).GraphMode(common.BigValueGraphModeNone).Orientation(common.VizOrientationAuto).
		ColorScheme(dashboard.NewFieldColorBuilder().Mode(dashboard.FieldColorModeIdThresholds)).
		Thresholds(dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(n.steps))
}

func (c chart) panel() *timeseries.PanelBuilder {
	var targets []cog.Builder[variants.Dataquery]
	for i := 0; i < len(c.queries); i += 2 {
		targets = append(targets,
			prometheus.NewDataqueryBuilder().RefId(string(rune('A'+i/2))).LegendFormat(c.queries[i]).Expr(inCluster(c.queries[i+
				1])).Range())
	}
	return timeseries.NewPanelBuilder().Title(c.title).Description(c.help).Unit(c.unit).Height(8).Datasource(source).Targets(targets).
		AxisSoftMin(0).NoValue("none").
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending))
}

func variable(name, query string) *dashboard.QueryVariableBuilder {
	return dashboard.NewQueryVariableBuilder(name).Datasource(source).Query(dashboard.StringOrMap{String: &query}).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Sort(dashboard.VariableSortAlphabeticalAsc)
}

func anyOf(v *dashboard.QueryVariableBuilder) *dashboard.QueryVariableBuilder {
	return v.Multi(true).IncludeAll(true).AllValue(".*").Current(dashboard.VariableOption{
		Text:  dashboard.StringOrArrayOfString{String: new("All")},
		Value: dashboard.StringOrArrayOfString{String: new("$__all")},
	})
}

func TestReferenceOfTheDashboard(t *testing.T) {
	b := dashboard.NewDashboardBuilder("Skiff") //nolint:staticcheck // only the newest versions of Grafana read the schema that replaces it
	b.Uid("skiff").Tags([]string{"skiff", "kafka"}).Time("now-3h", "now").Refresh("30s").Tooltip(dashboard.DashboardCursorSyncCrosshair).
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Type("prometheus")).
		WithVariable(variable("cluster", "label_values(skiff_build_info, cluster)")).
		WithVariable(anyOf(variable("topic", inCluster("label_values(kafka_log_log_size, topic)")))).
		WithVariable(anyOf(variable("group", inCluster("label_values(kafka_consumergroup_members, consumergroup)"))))
	id := uint32(0)
	nextID := func() uint32 { id++; return id }
	for _, r := range rows {
		b.WithRow(dashboard.NewRowBuilder(r.question).Id(nextID()))
		for _, n := range r.numbers {
			b.WithPanel(n.panel().Id(nextID()).Span(uint32(gridWidth / len(r.numbers))))
		}
		for _, c := range r.charts {
			b.WithPanel(c.panel().Id(nextID()).Span(uint32(gridWidth / len(r.charts))))
		}
	}
	built, err := b.Build()
	must(t, err)
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetIndent("", " ")
	must(t, encoder.Encode(built))
	pagetest.CheckFile(t, dashboardFile, text.String())
}
