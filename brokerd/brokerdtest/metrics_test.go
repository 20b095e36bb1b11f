package brokerdtest_test

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// scrape returns a broker's series, keyed by the name and the label values. A histogram yields its last finite bucket.
func scrape(t *testing.T, b *brokerdtest.Broker) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(brokerd.NewCollector(b.Broker))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	series := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			key := f.GetName()
			for _, label := range m.GetLabel() {
				key += " " + label.GetValue()
			}
			series[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			for _, bucket := range m.GetHistogram().GetBucket() {
				series[key] = float64(bucket.GetCumulativeCount())
			}
		}
	}
	return series
}

func TestMetricsShowTrafficLatencyAndCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, nil)
		produce(t, c.Client(), "t", 0, 10)
		consume(t, c, "t", 10)
		consume(t, c, "t", 10)
		leader := c.Leader("t", 0)
		got := scrape(t, leader)
		size := got["kafka_log_log_size 0 t"]
		for name, want := range map[string]float64{
			"kafka_server_brokertopicmetrics_messagesin_total":          10,
			"kafka_server_brokertopicmetrics_bytesout_total":            2 * size,
			"kafka_server_brokertopicmetrics_replicationbytesout_total": size,
			"skiff_broker_topic_messages_in_total t":                    10,
			"skiff_broker_topic_bytes_in_total t":                       size,
			"skiff_broker_topic_bytes_out_total t":                      2 * size,
			"skiff_broker_request_duration_seconds Produce":             got["kafka_network_requestmetrics_requests_total Produce"],
		} {
			if got[name] != want || want == 0 {
				t.Errorf("%s is %v, want %v and not 0", name, got[name], want)
			}
		}
		if free, total := got["skiff_broker_log_dir_free_bytes "+leader.Dir], got["skiff_broker_log_dir_capacity_bytes "+leader.Dir]; free <= 0 || free > total {
			t.Errorf("%v of %v bytes are free", free, total)
		}
		if _, err := kadm.NewClient(c.Client()).DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		if _, ok := scrape(t, leader)["skiff_broker_topic_bytes_in_total t"]; ok {
			t.Error("a deleted topic still has a series")
		}
	})
}
