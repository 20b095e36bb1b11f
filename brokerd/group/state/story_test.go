package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// TestStories runs the scripts in testdata. In a script, "a.2" stands for the second member id issued to client a.
func TestStories(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			w := newWorld(t)
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				w.t = t
				return w.run(d)
			})
		})
	}
}

// tester is the subset of testing.TB that rapid.T also implements.
type tester interface {
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// world is a coordinator with an in-memory log.
type world struct {
	t          tester
	now, start time.Time
	limits     Limits
	groups     *Groups
	senders    *shard.Senders
	consumerWorld
	log []machine.Stored
	// held lists the writes in flight. They stall while holding is set, and fail if refusal is set.
	held    []*machine.Write
	holding bool
	refusal *kerr.Error
	// last maps a client to its newest member id, calls a call to its client, and names a member id to its script name.
	last  map[string]string
	calls map[*machine.Call]string
	names map[string]string
	given map[string]int
	// generations holds the last generation that each client received.
	generations map[string]int32
	out         strings.Builder
	// heard, if not nil, is called for each response.
	heard func(client string, req kmsg.Request, resp kmsg.Response)
}

func newWorld(t tester) *world {
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	w := &world{
		t: t, now: start, start: start, limits: Limits{}.WithDefaults(),
		last: map[string]string{}, calls: map[*machine.Call]string{},
		names: map[string]string{}, given: map[string]int{}, generations: map[string]int32{},
	}
	w.senders = shard.NewSenders(1 << 20)
	w.consumerWorld = newConsumerWorld(t)
	w.restart()
	return w
}

// restart loads the log into a new coordinator.
func (w *world) restart() {
	w.groups = New(w.limits, ledger{}, rand.New(rand.NewPCG(uint64(len(w.log)), uint64(len(w.names)))))
	w.groups.Late = w.senders.Late
	for _, r := range w.log {
		if err := w.groups.Load(r); err != nil {
			w.t.Fatalf("load: %v", err)
		}
	}
	w.groups.Loaded(w.now, w.image)
	w.held, w.jobs = nil, nil
}

// run executes one command: its first words are positional, the rest is key=value.
func (w *world) run(d *datadriven.TestData) string {
	w.out.Reset()
	words := make([]string, 0, len(d.CmdArgs))
	for _, a := range d.CmdArgs {
		if len(a.Vals) == 0 {
			words = append(words, a.Key)
		}
	}
	commands := map[string]func(*datadriven.TestData, []string){
		"set": w.cmdSet, "join": w.cmdJoin, "sync": w.cmdSync,
		"heartbeat": w.cmdHeartbeat, "leave": w.cmdLeave, "commit": w.cmdCommit,
		"offsets": w.cmdOffsets, "describe": w.cmdDescribe, "list": w.cmdList,
		"delete": w.cmdDelete, "delete-offsets": w.cmdDeleteOffsets,
		"wait": w.cmdWait, "failover": w.cmdFailover, "log": w.cmdLog, "txn-commit": w.cmdTxnCommit, "marker": w.cmdMarker,
		"topic": w.cmdTopic, "beat": w.cmdBeat, "members": w.cmdMembers, "resolve": w.cmdResolve, "give-up": w.cmdGiveUp,
		"copy": w.cmdCopy,
	}
	command, ok := commands[d.Cmd]
	if !ok {
		w.t.Fatalf("unknown command %s", d.Cmd)
	}
	command(d, words)
	w.groups.check(w.t)
	w.checkReload()
	if w.out.Len() == 0 {
		return "ok\n"
	}
	return w.out.String()
}

// cmdSet changes limits or the behavior of the log: log=holds, log=takes, log=NOT_ENOUGH_REPLICAS.
func (w *world) cmdSet(d *datadriven.TestData, _ []string) {
	for _, a := range d.CmdArgs {
		value := a.Vals[0]
		switch a.Key {
		case "delay":
			w.limits.InitialRebalanceDelay = w.duration(value)
		case "size":
			w.limits.MembersMax = w.number(value)
		case "retention":
			w.limits.OffsetRetention = w.duration(value)
		case "log":
			w.holding, w.refusal = value == "holds", nil
			if value != "holds" && value != "takes" {
				w.refusal = w.errorNamed(value)
			}
			w.completeWrites()
			continue
		default:
			w.setConsumer(a.Key, value)
		}
		w.groups.limits = w.limits
	}
}

// cmdJoin: join GROUP CLIENT [protocols=range,sticky] [topics=foo] [session=10s] [rebalance=60s] [instance=i]
// [version=9] [id=a.1].
func (w *world) cmdJoin(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = int16(w.number(option(d, "version", "9")))
	req.Group, req.MemberID = words[0], w.idOf(d, words[1])
	req.SessionTimeoutMillis = int32(w.duration(option(d, "session", "10s")).Milliseconds())
	req.RebalanceTimeoutMillis = int32(w.duration(option(d, "rebalance", "60s")).Milliseconds())
	req.InstanceID = nullable(option(d, "instance", ""))
	req.ProtocolType = option(d, "type", consumerType)
	subscription := kmsg.ConsumerMemberMetadata{Topics: strings.Split(option(d, "topics", "foo"), ","), Version: 1}
	for _, t := range w.partitionList(option(d, "owned", "")) {
		subscription.OwnedPartitions = append(subscription.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition(t))
	}
	for name := range strings.SplitSeq(option(d, "protocols", "range"), ",") {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscription.AppendTo(nil)})
	}
	w.ask(words[1], req)
}

// cmdSync: sync GROUP CLIENT [b.1=text ...]: the leader gives each member its assignment.
func (w *world) cmdSync(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 5, words[0], w.idOf(d, words[1]), w.generation(d, words[1])
	req.InstanceID = nullable(option(d, "instance", ""))
	for _, a := range d.CmdArgs {
		if id, ok := w.idNamed(a.Key); ok && len(a.Vals) == 1 {
			req.GroupAssignment = append(req.GroupAssignment,
				kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: w.assignmentBytes(a.Vals[0])})
		}
	}
	w.ask(words[1], req)
}

func (w *world) cmdHeartbeat(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 4, words[0], w.idOf(d, words[1]), w.generation(d, words[1])
	req.InstanceID = nullable(option(d, "instance", ""))
	w.ask(words[1], req)
}

func (w *world) cmdLeave(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group = 5, words[0]
	req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: w.idOf(d, words[1]), InstanceID: nullable(option(d, "instance", ""))}}
	w.ask(words[1], req)
}

// cmdCommit: commit GROUP CLIENT foo/0=5 ...; a standalone consumer uses generation=-1 and an empty id.
func (w *world) cmdCommit(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = int16(w.number(option(d, "version", "8")))
	req.Group, req.MemberID, req.Generation = words[0], w.idOf(d, words[1]), w.generation(d, words[1])
	req.InstanceID = nullable(option(d, "instance", ""))
	req.RetentionTimeMillis = w.duration(option(d, "retention", "-1ms")).Milliseconds()
	for _, a := range d.CmdArgs {
		if topic, partition, ok := strings.Cut(a.Key, "/"); ok {
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Partition, p.Offset = int32(w.number(partition)), int64(w.number(a.Vals[0]))
			p.Metadata = kmsg.StringPtr(strings.Repeat("x", w.number(option(d, "metadata", "0"))))
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{
				Topic: topic, TopicID: w.topicID(topic), Partitions: []kmsg.OffsetCommitRequestTopicPartition{p},
			})
		}
	}
	w.ask(words[1], req)
}

// cmdCopy: copy GROUP foo/0=5 ... [high=100] [metadata=0] [seen=AGE] [topic=ID]. The source's leader epoch is 7.
func (w *world) cmdCopy(d *datadriven.TestData, words []string) {
	req := &Copy{Group: words[0]}
	for _, a := range d.CmdArgs {
		if topic, partition, ok := strings.Cut(a.Key, "/"); ok {
			o := SourceOffset{Partition: Partition{topic, int32(w.number(partition))}, Offset: Offset{
				Offset: int64(w.number(a.Vals[0])), LeaderEpoch: 7, TopicID: w.topicID(topic),
				Metadata: strings.Repeat("x", w.number(option(d, "metadata", "0"))),
			}, High: int64(w.number(option(d, "high", "100")))}
			if d.HasArg("seen") {
				o.SeenMs = w.now.Add(-w.duration(option(d, "seen", ""))).UnixMilli()
			}
			if d.HasArg("topic") {
				o.TopicID = [16]byte{byte(w.number(option(d, "topic", "")))}
			}
			req.Offsets = append(req.Offsets, o)
		}
	}
	w.ask("", req)
}

// cmdOffsets: offsets GROUP [foo/0 ...] [stable=true].
func (w *world) cmdOffsets(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Groups = 9, []kmsg.OffsetFetchRequestGroup{{Group: words[0], MemberEpoch: -1}}
	if d != nil && d.HasArg("id") {
		req.Groups[0].MemberID, req.Groups[0].MemberEpoch = kmsg.StringPtr(w.idOf(d, "")), w.generation(d, "")
	}
	req.RequireStable = d != nil && d.HasArg("stable")
	for _, word := range words[1:] {
		topic, partition, _ := strings.Cut(word, "/")
		req.Groups[0].Topics = append(req.Groups[0].Topics,
			kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: []int32{int32(w.number(partition))}})
	}
	w.ask("", req)
}

func (w *world) cmdDescribe(_ *datadriven.TestData, words []string) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Version, req.Groups = 6, words[:1]
	w.ask("", req)
}

func (w *world) cmdList(d *datadriven.TestData, _ []string) {
	req := kmsg.NewPtrListGroupsRequest()
	req.Version = 5
	if state := option(d, "state", ""); state != "" {
		req.StatesFilter = []string{state}
	}
	w.ask("", req)
}

func (w *world) cmdDelete(_ *datadriven.TestData, words []string) {
	req := kmsg.NewPtrDeleteGroupsRequest()
	req.Version, req.Groups = 2, words[:1]
	w.ask("", req)
}

func (w *world) cmdDeleteOffsets(_ *datadriven.TestData, words []string) {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = words[0]
	for _, word := range words[1:] {
		topic, partition, _ := strings.Cut(word, "/")
		req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{
			Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: int32(w.number(partition))}},
		})
	}
	w.ask("", req)
}

// cmdWait advances the clock, stopping at each deadline.
func (w *world) cmdWait(_ *datadriven.TestData, words []string) { w.wait(w.duration(words[0])) }

func (w *world) wait(d time.Duration) {
	end := w.now.Add(d)
	for next := w.groups.Next(); !next.After(end); next = w.groups.Next() {
		if next.After(w.now) {
			w.now = next
		}
		w.act(w.groups.Tick(w.now))
	}
	w.now = end
}

// cmdFailover moves the partition to another broker. Writes in flight and parked requests are lost.
func (w *world) cmdFailover(*datadriven.TestData, []string) {
	w.restart()
	clear(w.calls)
}

func (w *world) cmdLog(*datadriven.TestData, []string) { w.say("%d records", len(w.log)) }

// ask sends a request from a client.
func (w *world) ask(client string, req kmsg.Request) {
	c := &machine.Call{Request: req, ClientID: client, Host: "/10.0.0.1"}
	w.calls[c] = client
	w.act(w.groups.Handle(w.now, c))
}

// act delivers the responses and queues the writes.
func (w *world) act(e machine.Effects) {
	for _, r := range e.Replies {
		client, waiting := w.calls[r.To]
		if !waiting {
			w.t.Errorf("%T is answered twice", r.To.Request)
		}
		delete(w.calls, r.To)
		w.hear(client, r.Response)
		if w.heard != nil {
			w.heard(client, r.To.Request, r.Response)
		}
	}
	w.held, w.jobs = append(w.held, e.Writes...), append(w.jobs, e.Jobs...)
	w.completeWrites()
}

// completeWrites commits or fails the queued writes.
func (w *world) completeWrites() {
	for len(w.held) > 0 && !w.holding {
		next := w.held[0]
		w.held = w.held[1:]
		first := int64(len(w.log))
		if w.refusal == nil {
			if next.Transaction != nil && next.Transaction.Marker {
				w.log = append(w.log, machine.Stored{Offset: first, Transaction: next.Transaction})
			}
			for i, r := range next.Records {
				w.log = append(w.log, machine.Stored{Record: r, Offset: first + int64(i), Transaction: next.Transaction})
			}
			w.sayRecords(next.Records)
		}
		w.act(w.groups.CompleteWrite(w.now, next,
			machine.Outcome{InLog: w.refusal == nil, Offset: first, Refusal: w.refusal}))
	}
}

func (w *world) say(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }

func (w *world) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		w.t.Fatalf("%v", err)
	}
	return n
}

func (w *world) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		w.t.Fatalf("%v", err)
	}
	return d
}

func (w *world) errorNamed(name string) *kerr.Error {
	for code := int16(-1); code < 200; code++ {
		var err *kerr.Error
		if errors.As(kerr.ErrorForCode(code), &err) && err.Message == name {
			return err
		}
	}
	w.t.Fatalf("unknown error %s", name)
	return nil
}

// option returns the value of a key=value argument, or the default.
func option(d *datadriven.TestData, key, otherwise string) string {
	i := slices.IndexFunc(d.CmdArgs, func(a datadriven.CmdArg) bool { return a.Key == key })
	if i < 0 {
		return otherwise
	}
	return strings.Join(d.CmdArgs[i].Vals, ",")
}

// idOf returns the client's newest member id, unless the command specifies one.
func (w *world) idOf(d *datadriven.TestData, client string) string {
	name := option(d, "id", "-")
	if name == "-" {
		return w.last[client]
	}
	if id, ok := w.idNamed(name); ok {
		return id
	}
	return name
}

func (w *world) idNamed(name string) (string, bool) {
	for id, n := range w.names {
		if n == name {
			return id, true
		}
	}
	return "", false
}

func (w *world) generation(d *datadriven.TestData, client string) int32 {
	if text := option(d, "generation", ""); text != "" {
		return int32(w.number(text))
	}
	if g, ok := w.generations[client]; ok {
		return g
	}
	return -1
}

var uuid = regexp.MustCompile(`^(.+)-[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// name returns the script name of a member id.
func (w *world) name(id string) string {
	parts := uuid.FindStringSubmatch(id)
	if parts == nil {
		return id
	}
	if w.names[id] == "" {
		w.given[parts[1]]++
		w.names[id] = fmt.Sprintf("%s.%d", parts[1], w.given[parts[1]])
	}
	return w.names[id]
}
