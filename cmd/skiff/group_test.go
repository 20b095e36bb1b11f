package main_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// groupView is the JSON output of `skiff group describe`.
type groupView struct {
	Group, State string
	Members      []struct{ ID, Host string }
	Offsets      []struct {
		Committed, Lag *int64
		End            int64
		Member         *string
	}
}

// groups describes a group with a live consumer, and then resets and deletes the group after the consumer has left.
func groups(k tool) {
	k.t.Helper()
	lookingAtGroupsMakesNoTopic(k)
	var created []struct{ Name string }
	k.runJSON(&created, "topic", "create", "read", "--partitions", "1")
	client, err := kgo.NewClient(kgo.SeedBrokers(k.c.BootstrapServers()...), kgo.DefaultProduceTopic("read"), kgo.ConsumerGroup("readers"),
		kgo.ConsumeTopics("read"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		k.t.Fatal(err)
	}
	defer client.Close()
	for i := range 10 {
		if err := client.ProduceSync(k.t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
			k.t.Fatal(err)
		}
	}
	if err := client.CommitRecords(k.t.Context(), client.PollRecords(k.t.Context(), 4).Records()[0]); err != nil {
		k.t.Fatal(err)
	}
	var list []struct{ Group, State string }
	k.runJSON(&list, "group", "list")
	var described []groupView
	k.runJSON(&described, "group", "describe", "readers")
	if len(list) != 1 || list[0].Group != "readers" || list[0].State != "Stable" {
		k.t.Errorf("groups %+v", list)
	}
	if len(described) != 1 || len(described[0].Members) != 1 || len(described[0].Offsets) != 1 {
		k.t.Fatalf("described %+v", described)
	}
	if o := described[0].Offsets[0]; *o.Committed != 1 || o.End != 10 || *o.Lag != 9 || *o.Member != described[0].Members[0].ID {
		k.t.Errorf("offset %+v", o)
	}
	for range 10 { // repeated, because the client picks a bootstrap server at random
		k.runJSON(&described, "group", "describe", "readers", "--bootstrap-server", "127.0.0.1:1,"+k.c.BootstrapServers()[0])
	}
	watchEndsOnInterrupt(k)
	k.fails("1", "NON_EMPTY_GROUP", "group", "reset", "readers", "--to-earliest")
	k.fails("1", "NON_EMPTY_GROUP", "group", "delete", "readers")
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "describe", "missing")
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "reset", "missing", "--to-earliest")
	client.LeaveGroup()
	resets(k)
	k.fails("1", "read-9: UNKNOWN_TOPIC_OR_PARTITION", "group", "reset", "readers", "read-9", "--to-earliest")
	k.fails("1", "nothing: UNKNOWN_TOPIC_OR_PARTITION", "group", "reset", "readers", "nothing", "--to-earliest")
	k.warns("nothing was changed", "group", "reset", "readers", "--to-earliest", "--dry-run")
	k.warns("nothing was changed", "group", "delete", "readers", "--dry-run")
	if out, err := k.c.Skiff("explain", "readers"); err == nil || !strings.Contains(out, "skiff explain group readers") {
		k.t.Errorf("explain does not know the group: %v\n%s", err, out)
	}
	k.fails("2", "fix: skiff explain broker 1", "explain", "broker/1")
	const compacted = "warning: topic read becomes compacted: only the newest record of each key is kept"
	k.warns(compacted, "config", "set", "topic", "read", "cleanup.policy=compact")
	groupConfigs(k)
	consumerGroup(k)
	var gone []string
	k.runJSON(&gone, "group", "delete", "readers")
	if k.runJSON(&list, "group", "list"); len(gone) != 1 || len(list) != 0 {
		k.t.Errorf("deleted %v, left %+v", gone, list)
	}
}

func watchEndsOnInterrupt(k tool) {
	k.t.Helper()
	watch := harness.StartProcess(k.t, exec.Command(harness.Binary(k.t),
		"group", "describe", "readers", "--watch", "--bootstrap-server", k.c.BootstrapServers()[0]), "")
	watch.AwaitLine(k.t, "9 records")
	if code := watch.Stop(k.t, os.Interrupt); code != 0 {
		k.t.Errorf("--watch exits with %d on Ctrl-C:\n%s", code, watch.Output())
	}
}

// consumerGroup describes, resets and deletes a group of KIP-848.
func consumerGroup(k tool) {
	k.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(k.c.BootstrapServers()...),
		kgo.ConsumerGroup("modern"), kgo.ServerSideBalancer(),
		kgo.ConsumeTopics("read"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
	if err != nil {
		k.t.Fatal(err)
	}
	defer client.Close()
	if err := client.CommitRecords(k.t.Context(), client.PollRecords(k.t.Context(), 1).Records()...); err != nil {
		k.t.Fatal(err)
	}
	member, epoch := client.GroupMetadata()
	shows := func(want string, args ...string) {
		k.t.Helper()
		out, err := k.c.Skiff(append([]string{"group"}, args...)...)
		if err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			k.t.Errorf("%q: want %q, got %v\n%s", args, want, err, out)
		}
	}
	k.fails("2", "--as-of does not apply to a group", "explain", "group", "modern", "--as-of", "1m")
	shows("modern consumer Stable", "list")
	shows("readers state Empty, classic protocol", "describe", "readers", "--members")
	shows("read 0 1 10 9 ", "describe", "modern")
	shows(fmt.Sprint("Stable, consumer protocol, assignor uniform, epoch ", epoch), "describe", "modern")
	shows(fmt.Sprintf("consumer %d 9 read:0 read:0 %s", epoch, member), "describe", "modern", "--members", "-o", "wide")
	k.fails("1", "NON_EMPTY_GROUP", "group", "reset", "modern", "--to-latest")
	k.fails("1", "NON_EMPTY_GROUP", "group", "delete", "modern")
	client.LeaveGroup()
	shows("read 0 1 10", "reset", "modern", "--to-latest")
	shows("read 0 10 10 0 0s", "describe", "modern")
	shows("modern", "delete", "modern")
}

func groupConfigs(k tool) {
	k.t.Helper()
	const key = "consumer.session.timeout.ms"
	k.fails("1", "group.consumer.min.session.timeout.ms (45000)", "config", "set", "group", "later", key+"=1")
	k.fails("2", "is not a group config", "config", "get", "group", "later", "retention.ms")
	for _, step := range [][3]string{{"set", key + "=50000", "[{50000 GROUP_CONFIG}]"}, {"unset", key, "[{45000 DEFAULT_CONFIG}]"}} {
		if _, err := k.c.Skiff("config", step[0], "group", "later", step[1]); err != nil {
			k.t.Fatal(err)
		}
		var got []struct{ Value, Source string }
		if k.runJSON(&got, "config", "get", "group", "later", key); fmt.Sprint(got) != step[2] {
			k.t.Errorf("after %s: %+v", step[0], got)
		}
	}
}

// lookingAtGroupsMakesNoTopic checks that the group commands do not create __consumer_offsets as a side effect.
func lookingAtGroupsMakesNoTopic(k tool) {
	k.t.Helper()
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "describe", "missing")
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "delete", "missing")
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "reset", "missing", "--to-earliest")
	var topics []struct{ Name string }
	k.runJSON(&topics, "topic", "list")
	for _, t := range topics {
		if t.Name == "__consumer_offsets" {
			k.t.Error("looking at groups created " + t.Name)
		}
	}
}

// resets tries each kind of reset on a group that has committed offset 1 of 10.
func resets(k tool) {
	k.t.Helper()
	k.fails("1", "GROUP_ID_NOT_FOUND", "group", "reset", "raeders", "read", "--to-earliest")
	before := int64(1)
	for _, c := range []struct {
		args []string
		want int64
	}{
		{[]string{"--to-latest", "--dry-run"}, 10},
		{[]string{"--to-latest"}, 10},
		{[]string{"read", "--to-earliest"}, 0},
		{[]string{"read-0", "--to-offset", "7"}, 7},
		{[]string{"--to-offset", "700"}, 10},
		{[]string{"--to-time", "1h"}, 0},
		{[]string{"--to-time", "0s"}, 10},
	} {
		var moved []struct{ Before, After int64 }
		k.runJSON(&moved, append([]string{"group", "reset", "readers"}, c.args...)...)
		if len(moved) != 1 || moved[0].Before != before || moved[0].After != c.want {
			k.t.Errorf("%q: %+v, want %d to %d", c.args, moved, before, c.want)
		}
		if c.args[len(c.args)-1] != "--dry-run" {
			before = c.want
		}
	}
}
