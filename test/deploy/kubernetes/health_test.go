package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/test/harness"
)

// size is the number of brokers and voters.
type size struct{ brokers, voters int }

// eventually checks once a second, because most checks start kubectl.
func (r release) eventually(what string, check func() error) {
	r.Helper()
	ticks := time.Tick(time.Second)
	harness.Eventually(r, 4*time.Minute, what, func() error {
		<-ticks
		return check()
	})
}

func (r release) address(service string, port int) string {
	return fmt.Sprintf("%s.%s.svc.cluster.local:%d", service, r.namespace, port)
}

func (r release) tlsConfig() *tls.Config {
	r.Helper()
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(r.secret("skiff-superuser", "ca.crt")) {
		r.Fatal("ca.crt of the Secret skiff-superuser has no certificate")
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
}

// credentials returns the options of a client that logs in as the super user.
func (r release) credentials() []kgo.Opt {
	r.Helper()
	user := scram.Auth{User: string(r.secret("skiff-superuser", "username")), Pass: string(r.secret("skiff-superuser", "password"))}
	return []kgo.Opt{kgo.DialTLSConfig(r.tlsConfig()), kgo.SASL(user.AsSha512Mechanism())}
}

// view is what a Kafka client sees of the cluster.
type view struct {
	kadm.Metadata
	voters int
}

// tryView asks with a new client, which has no cached metadata.
func tryView(seed string, options []kgo.Opt) (view, error) {
	client, err := kgo.NewClient(append(slices.Clone(options), kgo.SeedBrokers(seed), kgo.RequestRetries(1))...)
	if err != nil {
		return view{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	metadata, err := kadm.NewClient(client).Metadata(ctx)
	if err != nil {
		return view{}, err
	}
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)},
	}
	quorum, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(quorum.ErrorCode)
	}
	if err != nil {
		return view{}, fmt.Errorf("describe the quorum: %w", err)
	}
	return view{metadata, len(quorum.Topics[0].Partitions[0].CurrentVoters)}, nil
}

// check returns an error unless the cluster has this size, every replica is in sync, and every broker has replicas.
func (v view) check(want size) error {
	if got := (size{len(v.Brokers), v.voters}); got != want {
		return fmt.Errorf("the cluster has %+v, want %+v", got, want)
	}
	replicas := map[int32]int{}
	for _, topic := range v.Topics {
		for _, p := range topic.Partitions {
			if len(p.Replicas) != 3 || len(p.ISR) != 3 {
				return fmt.Errorf("%s-%d has the replicas %v and the ISR %v", p.Topic, p.Partition, p.Replicas, p.ISR)
			}
			for _, id := range p.Replicas {
				replicas[id]++
			}
		}
	}
	if len(v.Topics) > 0 && len(replicas) != want.brokers {
		return fmt.Errorf("the replicas by broker are %v, want some on each of %d brokers", replicas, want.brokers)
	}
	return nil
}

// awaitHealthy waits until Kubernetes, a Kafka client and `skiff doctor` all see a complete cluster of this size.
func (r release) awaitHealthy(want size) (v view) {
	r.Helper()
	options := r.credentials()
	r.eventually("the cluster is healthy", func() (err error) {
		ready := r.pods(`.status.conditions[?(@.type=="Ready")].status`)
		if n := want.brokers + want.voters; len(ready) != n || strings.Count(fmt.Sprint(ready), ":True") != n {
			return fmt.Errorf("want %d ready pods: %v", n, ready)
		}
		if v, err = tryView(r.address("skiff", 9092), options); err != nil {
			return err
		}
		if err := v.check(want); err != nil {
			return err
		}
		_, err = r.trySkiff("doctor")
		return err
	})
	return v
}
