package brokerdtest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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
		free, total := got["skiff_broker_log_dir_free_bytes "+
			leader.Dir], got["skiff_broker_log_dir_capacity_bytes "+leader.Dir]
		if free <= 0 || free > total {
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

// In virtual time, only waiting takes time.
func TestFetchMetricsSeparateWaitingFromWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, nil)
		leader := c.Leader("t", 0)
		for _, offset := range []int64{0, 0, 7} {
			askBroker[*kmsg.FetchResponse](t, c, leader, &kmsg.FetchRequest{Version: 4, ReplicaID: -1,
				MaxWaitMillis: 2000, MinBytes: 1, MaxBytes: 1, Topics: []kmsg.FetchRequestTopic{
					{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset}}},
				}})
		}
		got := scrape(t, leader)
		wantSeries(t, got, map[string]float64{
			"skiff_broker_fetch_wait_seconds_total FetchConsumer": 4, "skiff_broker_fetch_work_seconds FetchConsumer": 3,
			"kafka_network_requestmetrics_errors_total OFFSET_OUT_OF_RANGE Fetch": 1,
		})
		if s := leader.Status().Kafka; s.ConsumerFetches.Work.Time+s.FollowerFetches.Work.Time != 0 ||
			s.FollowerFetches.Work.Requests == 0 || s.FollowerFetches.Idle < 3*time.Second {
			t.Errorf("consumers %+v, followers %+v", s.ConsumerFetches, s.FollowerFetches)
		}
	})
}

func TestMetricsShowAMoveAndALaggingFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		replicas := c.Partition("t", 0).Replicas
		leader, follower, target := c.Leader("t", 0), c.Broker(replicas[1]), c.Broker(elsewhere(c, replicas)[0])
		client := c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		produce(t, client, "t", 0, 10)
		time.Sleep(time.Second)
		c.Quorum.Net.Partition(leader.Name, follower.Name)
		c.Quorum.Net.Partition(leader.Name, target.Name)
		produce(t, client, "t", 0, 5)
		to := []int32{leader.ID, follower.ID, target.ID}
		if _, err := kadm.NewClient(client).AlterPartitionAssignments(t.Context(),
			kadm.AlterPartitionAssignmentsReq{"t": {0: to}}); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		const moves, bytes = "kafka_server_replicamanager_reassigningpartitions", "skiff_broker_reassignment_remaining_bytes"
		behind, unknown := fmt.Sprint("skiff_broker_follower_lag_records ",
			follower.ID), fmt.Sprint("skiff_broker_follower_lag_records ", target.ID)
		got := scrape(t, leader)
		wantSeries(t, got, map[string]float64{moves: 1, bytes: got["kafka_log_log_size 0 t"], behind: 5, unknown: absent})
		c.Heal(leader)
		awaitReplicas(c, "t", to)
		time.Sleep(time.Second)
		wantSeries(t, scrape(t, leader), map[string]float64{moves: 0, bytes: 0, behind: 0, unknown: 0})
	})
}
