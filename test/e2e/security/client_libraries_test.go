package security

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	kafkagoscram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

func franzApp(ctx context.Context, t *testing.T, login appLogin, topic string) string {
	options := []kgo.Opt{kgo.SeedBrokers(login.server), kgo.DialTLSConfig(login.tls), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic)}
	if login.scram {
		options = append(options, kgo.SASL(franzscram.Auth{User: appUser, Pass: appPassword}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(appValue)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		if records := fetches.Records(); len(records) > 0 {
			return string(records[0].Value)
		}
	}
}

// saramaScram implements sarama.SCRAMClient, which sarama leaves to the application.
type saramaScram struct{ *scram.ClientConversation }

func (s *saramaScram) Begin(user, password, authzID string) error {
	client, err := scram.SHA512.NewClient(user, password, authzID)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}

func saramaApp(ctx context.Context, t *testing.T, login appLogin, topic string) string {
	config := sarama.NewConfig()
	config.Producer.Return.Successes, config.Producer.RequiredAcks, config.Producer.Retry.Max = true, sarama.WaitForAll, 100
	config.Net.TLS.Enable, config.Net.TLS.Config = true, login.tls
	if sasl := &config.Net.SASL; login.scram {
		sasl.Enable, sasl.Mechanism, sasl.User, sasl.Password = true, sarama.SASLTypeSCRAMSHA512, appUser, appPassword
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{} }
	}
	producer, err := sarama.NewSyncProducer([]string{login.server}, config)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(appValue)}); err != nil {
		t.Fatal(err)
	}
	consumer, err := sarama.NewConsumer([]string{login.server}, config)
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		t.Fatal(err)
	}
	defer partition.Close()
	select {
	case message := <-partition.Messages():
		return string(message.Value)
	case <-ctx.Done():
		return ""
	}
}

func kafkaGoApp(ctx context.Context, t *testing.T, login appLogin, topic string) string {
	transport := &kafka.Transport{TLS: login.tls, DialTimeout: patience}
	defer transport.CloseIdleConnections()
	if login.scram {
		var err error
		if transport.SASL, err = kafkagoscram.Mechanism(kafkagoscram.SHA512, appUser, appPassword); err != nil {
			t.Fatal(err)
		}
	}
	writer := &kafka.Writer{
		Addr: kafka.TCP(login.server), Topic: topic, RequiredAcks: kafka.RequireAll, BatchSize: 1, Transport: transport,
	}
	if err := errors.Join(writer.WriteMessages(ctx, kafka.Message{Value: []byte(appValue)}), writer.Close()); err != nil {
		t.Fatal(err)
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{login.server}, Topic: topic, MaxWait: 500 * time.Millisecond,
		Dialer: &kafka.Dialer{TLS: login.tls, SASLMechanism: transport.SASL},
	})
	defer reader.Close()
	message, err := reader.ReadMessage(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return string(message.Value)
}
