package programs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startCopiers starts one copier for each client library, and returns functions for their output by name.
//
// A copier reads the topic "in" in a group, and writes to the topic of its name in transactions. After an error it
// aborts, and starts again with new clients. If it cannot even abort, it prints a line that begins with "fatal:".
func startCopiers(t *testing.T, servers []string) map[string]func() string {
	t.Helper()
	list := strings.Join(servers, ",")
	python := func(file string) func() string {
		cmd := exec.Command("python3", "-u", file, list)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+installed(t, "python"))
		return run(t, cmd).Output
	}
	return map[string]func() string{
		"java":       java(t, installed(t, "java"), "testdata/copiers/Copier.java", list).Output,
		"librdkafka": python("testdata/copiers/with_librdkafka.py"),
		"aiokafka":   python("testdata/copiers/with_aiokafka.py"),
		"kafkajs":    run(t, node(t, "testdata/copiers/with_kafkajs.js", list)).Output,
		"franz-go":   startGoCopier(t, servers, copyWithFranzGo),
		"sarama":     startGoCopier(t, servers, copyWithSarama),
	}
}

func startGoCopier(t *testing.T, servers []string, copyRecords func(context.Context, []string) error) (output func() string) {
	var mu sync.Mutex
	var printed strings.Builder
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for t.Context().Err() == nil {
			if err := copyRecords(t.Context(), servers); err != nil {
				mu.Lock()
				fmt.Fprintf(&printed, "fatal: %q\n", err)
				mu.Unlock()
			}
		}
	})
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return printed.String()
	}
}

func copyWithFranzGo(ctx context.Context, servers []string) error {
	const name = "franz-go"
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(servers...), kgo.TransactionalID(name), kgo.ConsumerGroup(name),
		kgo.ConsumeTopics("in"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer s.Close()
	for ctx.Err() == nil {
		var copies []*kgo.Record
		for _, r := range s.PollFetches(ctx).Records() { // the client continues after the errors that it reports here
			copies = append(copies, &kgo.Record{Topic: name, Partition: r.Partition, Value: r.Value})
		}
		if err := s.Begin(); err != nil {
			return err
		}
		if _, err := s.End(ctx, s.ProduceSync(ctx, copies...).FirstErr() == nil); err != nil {
			return err
		}
	}
	return nil
}

func copyWithSarama(ctx context.Context, servers []string) error {
	config := saramaConfig()
	config.Consumer.Offsets.Initial, config.Consumer.Offsets.AutoCommit.Enable = sarama.OffsetOldest, false
	producer, err := sarama.NewSyncProducer(servers, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	group, err := sarama.NewConsumerGroup(servers, "sarama", config)
	if err != nil {
		return err
	}
	defer group.Close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	c := &saramaCopier{producer: producer, stop: stop, copied: map[int32]int64{}}
	for err == nil && ctx.Err() == nil {
		err = group.Consume(ctx, []string{"in"}, c)
	}
	return errors.Join(c.fatal, err)
}

type saramaCopier struct {
	stop func()

	// mu guards the following, because each partition has its own goroutine.
	mu       sync.Mutex
	producer sarama.SyncProducer
	// copied has the next offset of each partition. After a rebalance, sarama does not wait for pending offsets (KIP-447).
	copied map[int32]int64
	fatal  error
}

func (*saramaCopier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaCopier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *saramaCopier) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		c.mu.Lock()
		if s.Context().Err() == nil && m.Offset >= c.copied[m.Partition] {
			if err := c.transact(m); err != nil {
				c.stop()
				if c.producer.AbortTxn() != nil {
					c.fatal = err
				}
			}
		}
		c.mu.Unlock()
	}
	return nil
}

func (c *saramaCopier) transact(m *sarama.ConsumerMessage) error {
	c.copied[m.Partition] = m.Offset + 1
	if err := c.producer.BeginTxn(); err != nil {
		return err
	}
	if _, _, err := c.producer.SendMessage(&sarama.ProducerMessage{Topic: "sarama", Value: sarama.ByteEncoder(m.Value)}); err != nil {
		return err
	}
	if err := c.producer.AddMessageToTxn(m, "sarama", nil); err != nil {
		return err
	}
	return c.producer.CommitTxn()
}
