package cli

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// topicTool runs produce, consume and trim with only the addresses of brokers.
type topicTool struct {
	t *testing.T
	*brokerdtest.Cluster
}

func withTopicTool(t *testing.T, brokers int, test func(*testing.T, topicTool)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(t, topicTool{t, brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
			cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 1, 1
		})})
		time.Sleep(time.Second) // a failed produce leaves its input behind, which may be waiting
	})
}

func (k topicTool) stream(ctx context.Context, in io.Reader, out io.Writer, args ...string) (code int, stderr string) {
	var errs strings.Builder
	code = k.streams(ctx, in, out, &errs, args...)
	return code, errs.String()
}

func (k topicTool) streams(ctx context.Context, in io.Reader, out, errs io.Writer, args ...string) (code int) {
	cmd := brokersTool(k.Cluster).command("topic")
	cmd.SetArgs(args)
	cmd.SetIn(in)
	cmd.SetOut(out)
	cmd.SetErr(errs)
	return config.Report(errs, "skiff", cmd.ExecuteContext(ctx))
}

// run runs a command that must succeed, and returns its output.
func (k topicTool) run(input, args string, more ...string) string {
	k.t.Helper()
	var out strings.Builder
	code, stderr := k.stream(k.t.Context(), strings.NewReader(input), &out, append(strings.Fields(args), more...)...)
	if code != exit.CodeOK {
		k.t.Fatalf("%s: exit code %d: %s", args, code, stderr)
	}
	return out.String()
}

// prints checks the words of the output.
func (k topicTool) prints(args, want string) {
	k.t.Helper()
	if got := strings.Join(strings.Fields(k.run("", args)), " "); got != want {
		k.t.Errorf("%s prints %q, want %q", args, got, want)
	}
}

// ends checks the exit code and the standard error.
func (k topicTool) ends(input, args string, code int, text string) {
	k.t.Helper()
	got, stderr := k.stream(k.t.Context(), strings.NewReader(input), io.Discard, strings.Fields(args)...)
	if got != code || !strings.Contains(stderr, text) {
		k.t.Errorf("%s: exit code %d, want %d with %q: %s", args, got, code, text, stderr)
	}
}

func seq(first, last int) string {
	var b strings.Builder
	for i := first; i <= last; i++ {
		fmt.Fprintln(&b, i)
	}
	return b.String()
}

func TestProduceAndConsumeReturnAnyBytes(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		for _, topic := range []string{"lines", "raw", "copy"} {
			k.CreateTopic(topic, 1, 1, map[string]*string{"max.message.bytes": new("11000000")})
		}
		large := make([]byte, 10<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(large)
		k.run(string(large), "produce raw --format raw")
		if got := k.run("", "consume raw --format raw"); got != string(large) {
			t.Errorf("a value of %d bytes returns as %d other bytes", len(large), len(got))
		}
		lines := "a\r\n\n\x00\xff\xfe\x1b[2J\n" + strings.Repeat("x", 1<<20) + "\n \"\\<\u2028\n"
		for i, codec := range []string{"none", "gzip", "snappy", "lz4"} { // the finalizer of a zstd decoder crashes a bubble
			k.run(lines, "produce lines -z "+codec)
			if got := k.run("", fmt.Sprint("consume lines --from ", 5*i)); got != lines {
				t.Errorf("%s: got %.40q, want %.40q", codec, got, lines)
			}
		}

		originals := []*kgo.Record{
			{Key: nil, Value: []byte{}, Timestamp: time.UnixMilli(0)},
			{Key: []byte{}, Value: nil, Timestamp: time.Now().Add(-time.Hour)},
			{Key: []byte("\xff\n"), Value: []byte("\x00\n\r\"\\\u2028é"),
				Timestamp: time.UnixMilli(-1), Headers: []kgo.RecordHeader{
					{Key: "a", Value: nil}, {Key: "a", Value: []byte{}},
					{Key: "", Value: []byte("\x80")}, {Key: "\xc3", Value: []byte("null")},
				}},
		}
		if err := k.Client(kgo.DefaultProduceTopic("raw")).ProduceSync(t.Context(), originals...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		k.run(k.run("", "consume raw --from 1 -o json"), "produce copy --format json")
		describe := func(r *kgo.Record) string {
			return fmt.Sprintf("%d %#v %#v %#v", r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers)
		}
		reader := k.Client(kgo.ConsumeTopics("copy"))
		for _, want := range originals {
			got := reader.PollRecords(t.Context(), 1).Records()[0]
			if len(got.Headers) == 0 {
				got.Headers = nil
			}
			if describe(got) != describe(want) {
				t.Errorf("the copy is %s, want %s", describe(got), describe(want))
			}
		}
	})
}

func TestProduceSetsKeysHeadersAndPartitions(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 7, 1, nil)
		// Kafka's UtilsTest has the hashes of these keys: -973932308, -790332482 and 479470107.
		k.run("21:a:b\nfoobar:\nabc:c", "produce orders -K : -H source=a=b --tombstones")
		for key, want := range map[string]string{
			"21": fmt.Sprintf(`"partition":%d,.*"key":"21","value":"a:b","headers":.{"key":"source","value":"a=b"}`,
				-973932308&0x7fffffff%7),
			"foobar": fmt.Sprintf(`"partition":%d,.*"key":"foobar","value":null`, -790332482&0x7fffffff%7),
			"abc":    fmt.Sprintf(`"partition":%d,.*"key":"abc","value":"c"`, 479470107%7),
		} {
			got := k.run("", "consume orders -o json --key "+key)
			if !regexp.MustCompile(`^.*` + want + `.*\n$`).MatchString(got) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		k.CreateTopic("placed", 3, 1, nil)
		if got := strings.Fields(k.run(seq(1, 3),
			"produce placed -p 2 -k same")); !slices.Equal(got[len(got)-5:], []string{"placed", "2", "3", "0", "2"}) {
			t.Errorf("the offsets are %q", got)
		}
		k.run("1 k v\n", "produce placed -f", `%p %k %v\n`)
		k.run(`{"partition":1,"key":"j","value":"w"}`, "produce placed -f json --keep-partition")
		k.prints(`consume placed -p 0,1 -f %p/%o/%k/%v\n`, "1/0/k/v 1/1/j/w")
	})
}

func TestConsumeSelectsByOffsetAndTime(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 1, nil)
		k.prints("consume orders", "")
		k.run(seq(0, 4), "produce orders")
		time.Sleep(6 * time.Minute)
		k.run(seq(5, 9), "produce orders")
		between := time.Now().Add(-time.Minute).Format(time.RFC3339)
		for args, want := range map[string]string{
			"": "0 1 2 3 4 5 6 7 8 9", "--from -2": "8 9", "--from -99 -n 1": "0",
			"--from end": "", "--from 10": "", "--from 3 --until 5": "3 4",
			"--from 3m": "5 6 7 8 9", "--until " + between: "0 1 2 3 4",
			"--from 8 --until 99": "8 9", "--from -3 --until -1": "7 8", "--follow -n 2": "0 1",
		} {
			k.prints("consume orders "+args, want)
		}
		go func() {
			time.Sleep(time.Minute)
			k.ends("late", "produce orders", exit.CodeOK, "")
		}()
		k.prints("consume orders --from end --follow -n 1", "late")
		go func() {
			time.Sleep(time.Minute)
			k.Crash(k.Broker(1))
		}()
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(3*time.Minute, interrupt)
		code, stderr := k.stream(ctx, nil, io.Discard, "consume", "orders", "--follow")
		if code != exit.CodeOK || !strings.Contains(stderr, "warning: still waiting for orders-0") {
			t.Errorf("following a broker that has crashed: exit code %d: %s", code, stderr)
		}
	})
}

func TestConsumeEndsAtOffsetsWithoutRecords(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 1, nil)
		end := func(cl *kgo.Client, commit kgo.TransactionEndTry) {
			if err := cl.EndTransaction(t.Context(), commit); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second) // for the marker
		}
		end(begin(t, k.Cluster, "committed", 0), kgo.TryCommit)
		k.prints("consume orders", "committed")
		aborted, open := begin(t, k.Cluster, "aborted", 0), begin(t, k.Cluster, "open", 0)
		end(aborted, kgo.TryAbort) // the marker lies beyond the last stable offset
		k.prints("consume orders", "committed")
		k.ends("", "consume orders", exit.CodeOK, "warning: orders-0 is read only up to offset 3")
		k.prints("consume orders --isolation read_uncommitted", "committed aborted open")
		end(open, kgo.TryAbort)
		k.prints("consume orders", "committed")

		k.CreateTopic("table", 1, 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1000")})
		k.run("kept:1\nkey:2\nkey:3\n", "produce table -K :")
		for _, line := range []string{"key:4", "other:5"} { // each closes a segment
			time.Sleep(2 * time.Second)
			k.run(line, "produce table -K :")
		}
		k.Await("compaction", func() bool {
			time.Sleep(5 * time.Second)
			return k.run("", "consume table") == "1\n4\n5\n"
		})
		k.prints("consume table --until 3", "1")
	})
}

// closedPipe is the output of `skiff topic consume | true`.
type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestConsumeCommitsOnlyWhatItHasWritten(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 2, 1, nil)
		k.run(seq(0, 5), "produce orders -p 1")
		k.run("", "consume orders")
		if groups, err := kadm.NewClient(k.Client()).ListGroups(t.Context()); err != nil || len(groups) > 0 {
			t.Errorf("consume without --group has left the groups %v: %v", groups, err)
		}
		k.prints("consume orders -g readers --from 1 -n 2", "1 2")
		code, stderr := k.stream(t.Context(), nil, closedPipe{}, "consume", "orders", "-g", "readers")
		if code != exit.CodeOK || stderr != "" {
			t.Errorf("a closed pipe: exit code %d: %s", code, stderr)
		}
		k.ends("", "trim orders -p 1 --before 5 --dry-run",
			exit.CodeOK, "warning: group readers has not read 2 of these offsets")
		k.prints("consume orders -g readers --until 4", "3")
		k.prints("consume orders -g readers --from 1", "4 5")
		k.prints("consume orders -g readers", "")
	})
}

func TestProduceAndConsumeSurviveAKilledBroker(t *testing.T) {
	withTopicTool(t, 3, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 3, map[string]*string{"min.insync.replicas": new("2")})
		in, typed := io.Pipe()
		go func() {
			fmt.Fprint(typed, seq(1, 500))
			time.Sleep(time.Second)
			k.Crash(k.Leader("orders", 0))
			fmt.Fprint(typed, seq(501, 1000))
			typed.Close()
		}()
		if code, stderr := k.stream(t.Context(), in, io.Discard, "produce", "orders"); code != exit.CodeOK {
			t.Fatalf("exit code %d: %s", code, stderr)
		}
		for _, b := range k.Brokers {
			if !slices.Contains(k.Running(), b) {
				k.Start(b)
			}
		}
		k.AwaitISR("orders", 0, 1, 2, 3)
		k.Crash(k.Leader("orders", 0))
		if got := k.run("", "consume orders"); got != seq(1, 1000) {
			t.Errorf("got %d lines, want 1 to 1000", strings.Count(got, "\n"))
		}
		k.Crash(k.Leader("orders", 0))
		k.ends("a\nb\n", "produce orders --timeout 5s",
			exit.CodeFailed, "has acknowledged no record for 5s; records written: 0, possibly written: 2")
	})
}

func TestWrongRequestsGetOneClearError(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 2, 1, map[string]*string{"max.message.bytes": new("2000")})
		k.CreateTopic("table", 1, 1, map[string]*string{"cleanup.policy": new("compact")})
		k.run(seq(1, 3000), "produce orders -p 0") // in batches that the topic accepts
		for args, text := range map[string]string{
			"produce typo": "topic typo does not exist", "consume typo": "topic typo does not exist",
			"trim typo --before end": "topic typo does not exist",
			"produce orders -p 2":    "has no partition 2", "consume orders -p 0,2": "has no partition 2",
			"consume orders --from 3001":          "offset 3001 is out of range: orders-0 starts at offset 0 and ends at 3000",
			"trim orders -p 0,1 --before 1 --yes": "offset 1 is out of range: orders-1",
			"trim table --before end --dry-run":   "cleanup.policy=compact",
			"produce table":                       "records written: 0, failed: 1",
			"produce orders -K :":                 `record 1 of the input: the line has no key separator ":"`,
		} {
			k.ends("a\n", args, exit.CodeFailed, text)
		}
		if _, created := k.Image().TopicByName("typo"); created {
			t.Error("a command has created the topic")
		}
		k.ends("a\nb\n"+strings.Repeat("x", 3000)+"\nc\n", "produce orders -p 1",
			exit.CodeFailed, "record 3 of the input was refused: MESSAGE_TOO_LARGE")
		k.prints("consume orders -p 1", "a b")
		for input, text := range map[string]string{
			`{"value":"a"}{"id":1}`: `record 2 of the input: json: unknown field "id"; records written: 1`,
			`{"key":"a"}`:           `"value" is missing`,
			`{"value":{"id":1}}`:    "must be null, a UTF-8 string or",
			"{\"value\":\"\xff\"}":  "must be null, a UTF-8 string or", `{"value":"a"`: "unexpected EOF",
		} {
			k.ends(input, "produce orders -f json", exit.CodeFailed, text)
		}
		for _, args := range []string{
			"consume orders --from yesterday", "consume orders --from 5 --until 3",
			"consume orders -g a -k b", "consume orders -f jsn", "consume orders -o yaml",
			"produce orders -z rar", "produce orders -H a", "produce orders -f %q",
			"trim orders", "trim orders --before 5", "trim orders --before 2999-01-01T00:00:00Z",
		} {
			k.ends("", args, exit.CodeUsage, "fix: ")
		}
	})
}

func TestTrimDeletesOnlyOlderRecords(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 2, 1, nil)
		k.run(seq(0, 4), "produce orders -p 1")
		time.Sleep(6 * time.Minute)
		k.run(seq(5, 9), "produce orders -p 1")
		k.ends("", "trim orders --before end --dry-run", exit.CodeOK, "nothing was changed")
		k.prints("trim orders -p 1 --before 2 --yes -o json",
			`[ { "topic": "orders", "partition": 1, "before": 0, "after": 2 } ]`)
		k.prints("consume orders -n 1", "2")
		k.run("", "trim orders --before 3m --yes")
		k.prints("consume orders", "5 6 7 8 9")
		k.ends("", "trim orders --before 3m", exit.CodeOK, "has no records before 3m")
		k.ends("", "consume orders -p 1 --from 4", exit.CodeFailed, "orders-1 starts at offset 5")
	})
}
