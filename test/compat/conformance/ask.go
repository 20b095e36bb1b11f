package conformance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/skiffmq/skiff/internal/wire"
)

// Brokers is the number of brokers that the steps expect.
const Brokers = 3

// Answer is a cluster's response to a step.
type Answer struct {
	// Name of the step.
	Name string `json:"name"`
	// Version of the request.
	Version int16 `json:"version"`
	// Answer is the normalized response, or an error text if the request failed.
	Answer any `json:"answer"`
}

// Waiter waits until every broker has applied the last step's changes.
type Waiter func(ctx context.Context) error

// Ask sends the request of every step and returns the responses in order.
func Ask(ctx context.Context, seeds []string, waitForBrokers Waiter) ([]Answer, error) {
	versions := kversion.V4_1_0()
	for _, key := range []int16{kmsg.OffsetCommit.Int16(), kmsg.OffsetFetch.Int16()} {
		versions.SetMaxKeyVersion(key, 8) // the steps name topics, and one needs a version without member epochs
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.MaxVersions(versions))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ids := make(map[string][16]byte)
	answers := make([]Answer, 0, len(Steps()))
	if err := waitForBrokers(ctx); err != nil {
		return nil, fmt.Errorf("wait for %d brokers: %w", Brokers, err)
	}
	for _, step := range Steps() {
		request := step.Request(func(topic string) [16]byte { return ids[topic] })
		answer, err := askOne(ctx, client, step, request, ids)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", step.Name, err)
		}
		answers = append(answers, Answer{Name: step.Name, Version: request.GetVersion(), Answer: answer})
		if err := waitForBrokers(ctx); err != nil {
			return nil, fmt.Errorf("after %q: %w", step.Name, err)
		}
	}
	return answers, nil
}

// askOne sends a request to broker 1 or to the group coordinator. It records the ids of created topics, and replaces
// topic ids in the response by names.
func askOne(ctx context.Context, client *kgo.Client, step Step, request kmsg.Request, ids map[string][16]byte) (any, error) {
	ask := client.Broker(1).Request
	switch request.(type) {
	case kmsg.GroupCoordinatorRequest, *kmsg.ListGroupsRequest, *kmsg.ConsumerGroupDescribeRequest:
		ask = client.Request
	}
	if step.Broker != 0 {
		ask = func(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
			return askExactly(ctx, client, step.Broker, request)
		}
	}
	response, err := ask(ctx, request)
	// The first request creates __consumer_offsets, and the coordinators then load its partitions.
	for (errors.Is(err, kerr.CoordinatorNotAvailable) || err == nil && hasCode(response, kerr.CoordinatorLoadInProgress)) && pause(ctx) {
		response, err = ask(ctx, request)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		return "no answer", nil
	}
	if hasCode(response, kerr.NotCoordinator) {
		return nil, errors.New(
			"got NOT_COORDINATOR, which depends on the placement of partitions; send the step to the coordinator")
	}
	if step.Hear != nil {
		step.Hear(response)
	}
	if created, ok := response.(*kmsg.CreateTopicsResponse); ok {
		for i, t := range created.Topics {
			if t.ErrorCode == 0 {
				ids[t.Topic] = t.TopicID
			}
			created.Topics[i].Configs = slices.DeleteFunc(t.Configs, isDefault)
		}
	}
	names := make(map[[16]byte]string, len(ids))
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		names[ids[name]] = name
	}
	return normal(response, names), nil
}

// askExactly sends a request in its own version, and repeats it until the response is settled.
func askExactly(ctx context.Context, client *kgo.Client, broker int32, request kmsg.Request) (kmsg.Response, error) {
	if broker == GroupCoordinator {
		found := kadm.NewClient(client).FindGroupCoordinators(ctx, "txg")["txg"]
		if broker = found.NodeID; found.Err != nil {
			return nil, found.Err
		}
	}
	cluster, err := kadm.NewClient(client).BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	at := cluster.Brokers[broker-1] // sorted by id
	conn, err := wire.Dial(ctx, net.JoinHostPort(at.Host, strconv.Itoa(int(at.Port))), wire.Options{})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for {
		response, err := conn.Request(ctx, request)
		if err != nil || isSettled(response) || !pause(ctx) {
			return response, err
		}
	}
}

// isSettled reports whether a response is independent of timing: no broker was loading, and no markers were in flight.
func isSettled(response kmsg.Response) bool {
	r, ok := response.(*kmsg.DescribeTransactionsResponse)
	if ok && strings.HasPrefix(r.TransactionStates[0].State, "Prepare") {
		return false
	}
	return !hasCode(response, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable,
		kerr.NotCoordinator, kerr.ConcurrentTransactions, kerr.NotEnoughReplicas)
}

// hasCode reports whether any part of a response has one of these errors.
func hasCode(response kmsg.Response, errs ...*kerr.Error) bool {
	return slices.ContainsFunc(errorCodes(response), func(code int16) bool {
		return slices.Contains(errs, kerr.TypedErrorForCode(code))
	})
}

// isDefault reports whether a config has its default value. Defaults do not depend on the request, so they are not
// compared.
func isDefault(c kmsg.CreateTopicsResponseTopicConfig) bool {
	return c.Source != int8(kmsg.ConfigSourceDynamicTopicConfig)
}

// pollInterval is the pause between polls. Refused connections are retried, because a broker may still be starting.
const pollInterval = 50 * time.Millisecond

// NewWaiter waits until all brokers answer the same metadata, in which every partition has a leader and a full ISR.
func NewWaiter(seeds []string) (Waiter, func(), error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return nil, nil, err
	}
	return func(ctx context.Context) error {
		poll := time.NewTicker(pollInterval)
		defer poll.Stop()
		for {
			same, err := agree(ctx, client)
			if same {
				return nil
			}
			select {
			case <-ctx.Done():
				return errors.Join(ctx.Err(), err)
			case <-poll.C:
			}
		}
	}, client.Close, nil
}

// pause waits for pollInterval, and reports whether there is time left.
func pause(ctx context.Context) bool {
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// agree reports whether all brokers return the same metadata and every partition is stable.
func agree(ctx context.Context, client *kgo.Client) (bool, error) {
	all, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err != nil || len(all.Brokers) < Brokers {
		return false, err
	}
	var first string
	for id := range Brokers {
		request := kmsg.NewPtrMetadataRequest()
		request.Topics = nil
		response, err := request.RequestWith(ctx, client.Broker(id+1))
		if err != nil {
			return false, err
		}
		text, steady := topicsText(response)
		if !steady || id > 0 && text != first {
			return false, nil
		}
		first = text
	}
	return true, nil
}

// topicsText formats all topics, and reports whether every partition is stable.
func topicsText(response *kmsg.MetadataResponse) (string, bool) {
	lines := make([]string, 0, len(response.Topics))
	steady := true
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			steady = steady && p.ErrorCode == 0 && len(p.ISR) == len(p.Replicas)
			lines = append(lines, fmt.Sprint(t.TopicID, p.Partition, p.Leader, p.LeaderEpoch, p.Replicas))
		}
	}
	slices.Sort(lines)
	return fmt.Sprint(lines), steady
}
