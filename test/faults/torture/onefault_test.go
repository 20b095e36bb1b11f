package torture

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	faults = flag.String("faults", "disk full|disk hung|both ways",
		"regular expression that selects the single faults by name")
	timed = flag.Bool("timed", false, "run the single faults one after the other, and fail if one exceeds its time")
)

// singleFault is a fault of the victim that a cluster of three survives without an operator.
type singleFault struct {
	name   string
	within time.Duration
	inject func(*stage) (repair func())
}

func singleFaults() []singleFault {
	const fast, slow = 5 * time.Second, time.Minute
	return []singleFault{
		{"cut from the brokers, both ways", slow, sever(BothWays, "b1", "b3")},
		{"cut from the brokers, inbound", slow, sever(Inbound, "b1", "b3")},
		{"cut from the brokers, outbound", slow, sever(Outbound, "b1", "b3")},
		{"cut from the quorum", slow, sever(BothWays, "c1", "c2", "c3")},
		{"killed", fast, down(localcluster.Kill, victim)},
		{"frozen", fast, (*stage).pause},
		{"disk full", slow, diskFault((*harness.Disk).Fill, (*harness.Disk).Free, victim)},
		{"disk hung", slow, diskFault((*harness.Disk).Freeze, (*harness.Disk).Thaw, victim)},
		{"no inodes", slow, (*stage).useUpInodes},
		{"read-only", slow, breakDisk((*harness.Disk).MakeReadOnly)},
		{"flipped bit", slow, damage(flipBit)},
		{"short segment", slow, damage(func(f *os.File, at int64) error { return f.Truncate(at) })},
	}
}

// damage changes the middle of every log of steady that the victim leads.
func damage(change func(segment *os.File, at int64) error) func(*stage) func() {
	return func(s *stage) func() {
		topic, err := s.views["b1"].Topic(s.t.Context(), steady.name)
		s.must(err)
		for _, p := range topic.Partitions {
			if p.Leader == victimID {
				id := fsm.PartitionID{Topic: topic.TopicID, Partition: p.Partition}
				segment, err := os.OpenFile(s.segments(victimID, id)[0], os.O_RDWR, 0)
				s.must(err)
				s.must(errors.Join(change(segment, int64(len(s.logBytes(victimID, id))/2)), segment.Close()))
			}
		}
		return func() {}
	}
}

func flipBit(segment *os.File, at int64) error {
	b := make([]byte, 1)
	_, err := segment.ReadAt(b, at)
	if b[0] ^= 1; err == nil {
		_, err = segment.WriteAt(b, at)
	}
	return err
}

// useUpInodes also takes the inodes that the broker frees when a topic is deleted.
func (s *stage) useUpInodes() func() {
	disk := s.disks[victim]
	s.must(disk.UseUpInodes())
	ctx, stop := context.WithCancel(s.t.Context())
	failed := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && ctx.Err() == nil; rest(ctx, pollInterval) {
			err = disk.UseUpInodes()
		}
		failed <- err
	}()
	return func() {
		stop()
		s.must(errors.Join(<-failed, disk.Free()))
	}
}

// TestApplicationsWorkDuringAnyOneFault is what `make long SUITE=one-fault` runs. All settings are defaults.
func TestApplicationsWorkDuringAnyOneFault(t *testing.T) {
	t.Parallel()
	selected := regexp.MustCompile(*faults)
	list := slices.DeleteFunc(singleFaults(), func(f singleFault) bool { return !selected.MatchString(f.name) })
	if len(list) == 0 {
		t.Fatalf("no fault matches %q", *faults)
	}
	shares := [][]singleFault{list}
	if half := len(list) / 2; !*timed && half > 0 {
		shares = [][]singleFault{list[:half], list[half:]}
	}
	var all sync.WaitGroup
	defer all.Wait()
	for i, share := range shares {
		all.Go(func() {
			t.Run(fmt.Sprint("cluster", i), func(t *testing.T) {
				play(t, Options{}, func(s *stage) {
					admin := s.createSteady()
					for _, f := range share {
						s.survive(admin, f)
					}
				})
			})
		})
	}
}

func (s *stage) createSteady() *kadm.Client {
	s.must(steady.create(s.t.Context(), s.cluster.BootstrapServers(), false))
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(s.cluster.BootstrapServers()...), kgo.MetadataMinAge(pollInterval))
	s.must(err)
	s.t.Cleanup(admin.Close)
	return admin
}

// survive injects a fault, and repairs it only after all applications work without the victim.
func (s *stage) survive(admin *kadm.Client, f singleFault) {
	ctx := s.t.Context()
	_, err := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
	s.must(err)
	apps, stop := s.startApplications(admin)
	defer stop()
	_, _, err = awaitRounds(ctx, apps)
	s.must(err)

	before, err := s.views["b1"].Topic(ctx, steady.name)
	s.must(err)
	s.examiner.log("fault: %s", f.name)
	s.examiner.expect(f.name, site{victimID})
	repair := f.inject(s)
	injected := time.Now()
	replay, stopReplay := s.start(&application{
		name: "a new consumer", round: readToEnd, options: []kgo.Opt{kgo.ConsumeTopics(steady.name)},
	})
	defer stopReplay()
	replaced := s.awaitVictimReplaced(ctx, before.Partitions)
	resumed, last, err := awaitRounds(ctx, append(replay, apps...))
	repair()
	s.must(errors.Join(replaced, err))
	took := tenths(max(resumed.Sub(injected), clientTimeout))
	s.t.Logf("%s: all applications worked again within %v; the last was %s", f.name, took, last)
	if *timed && took > f.within {
		s.t.Errorf("%s: %v is more than %v", f.name, took, f.within)
	}

	s.must(s.examiner.awaitHealthy(ctx))
	_, _, err = awaitRounds(ctx, apps)
	s.must(err)
	s.awaitEqualReplicas(admin)
}

// awaitVictimReplaced waits until the victim has lost its leaderships of steady. Some faults have no effect at first.
func (s *stage) awaitVictimReplaced(ctx context.Context, before []kmsg.MetadataResponseTopicPartition) error {
	return await(ctx, "other brokers lead", func(ctx context.Context) error {
		topic, err := s.views["b1"].Topic(ctx, steady.name)
		if err != nil {
			return err
		}
		for i, p := range topic.Partitions {
			if p.Leader == victimID && p.LeaderEpoch == before[i].LeaderEpoch {
				return fmt.Errorf("the victim leads partition %d", p.Partition)
			}
		}
		return nil
	})
}

// awaitEqualReplicas waits until all replicas are in sync, and begin with the bytes that their leaders have now.
func (s *stage) awaitEqualReplicas(admin *kadm.Client) {
	var topics kadm.TopicDetails
	s.must(await(s.t.Context(), "all replicas are in sync", func(ctx context.Context) (err error) {
		topics, err = admin.ListTopicsWithInternal(ctx, steady.name, topicName, "__consumer_offsets", "__transaction_state")
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < replicas {
				err = fmt.Errorf("%s-%d has the ISR %v", p.Topic, p.Partition, p.ISR)
			}
		})
		return errors.Join(err, topics.Error())
	}))
	topics.EachPartition(func(p kadm.PartitionDetail) {
		id := fsm.PartitionID{Topic: fsm.UUID(topics[p.Topic].ID), Partition: p.Partition}
		want := s.logBytes(p.Leader, id)
		if p.Topic == steady.name && len(want) == 0 {
			s.t.Fatalf("found no records of %s-%d", p.Topic, p.Partition)
		}
		for _, broker := range p.Replicas {
			s.must(await(s.t.Context(), "the replicas are equal", func(context.Context) error {
				if !bytes.HasPrefix(s.logBytes(broker, id), want) {
					return fmt.Errorf("%s-%d differs between brokers %d and %d", p.Topic, p.Partition, p.Leader, broker)
				}
				return nil
			}))
		}
	})
}

// segments returns the paths of a replica's segments, oldest first.
func (s *stage) segments(broker int32, id fsm.PartitionID) []string {
	paths, err := filepath.Glob(filepath.Join(s.disks[fmt.Sprint("b", broker)].Path(),
		stray.PartitionsDir, stray.PartitionName(id), "*.log"))
	s.must(err)
	return paths
}

func (s *stage) logBytes(broker int32, id fsm.PartitionID) (all []byte) {
	for _, path := range s.segments(broker, id) {
		content, err := os.ReadFile(path)
		s.must(err)
		all = append(all, content...)
	}
	return all
}

func TestNothingMovesWhileAllDisksHang(t *testing.T) {
	t.Parallel()
	play(t, Options{}, func(s *stage) {
		s.examiner.expect("all disks hang", site{1}, site{2}, site{3})
		repair := diskFault((*harness.Disk).Freeze, (*harness.Disk).Thaw, "b1", "b2", "b3")(s)
		diagnosed := s.examiner.awaitDiagnosis(s.t.Context(), 2*fsm.UnwritableGrace)
		repair()
		s.must(errors.Join(diagnosed, s.examiner.awaitHealthy(s.t.Context())))
		partitions, err := s.partitions(s.t.Context())
		s.must(err)
		for _, p := range partitions {
			if p.LeaderEpoch != 0 || !slices.Equal(p.ISR, p.Replicas) {
				t.Errorf("partition %d has leader epoch %d and the ISR %v of %v", p.Partition, p.LeaderEpoch, p.ISR, p.Replicas)
			}
		}
	})
}
