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
)

// TestStories runs every script in testdata. Clients have names; who a client is to the group stands for itself: the n-th member id
// that client a was given is a.n.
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

// tester is what stories and models need of a test; rapid's is not a testing.TB.
type tester interface {
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// world is a coordinator without a network, and its log.
type world struct {
	t          tester
	now, start time.Time
	limits     Limits
	groups     *Groups
	log        []Record
	// held are writes that the log has not taken yet; holding keeps them there, refusal is what becomes of them.
	held    []*Write
	holding bool
	refusal *kerr.Error
	// last is each client's newest member id; calls says who asked, names what ids are called.
	last  map[string]string
	calls map[*Call]string
	names map[string]string
	given map[string]int
	// generations is what each client was told last.
	generations map[string]int32
	out         strings.Builder
	// heard is told of each answer; nil for nobody.
	heard func(client string, req kmsg.Request, resp kmsg.Response)
}

func newWorld(t tester) *world {
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	w := &world{
		t: t, now: start, start: start, limits: Limits{}.WithDefaults(), last: map[string]string{}, calls: map[*Call]string{},
		names: map[string]string{}, given: map[string]int{}, generations: map[string]int32{},
	}
	w.restart()
	return w
}

// restart has another coordinator load the log.
func (w *world) restart() {
	w.groups = New(w.limits, ledger{}, rand.New(rand.NewPCG(uint64(len(w.log)), uint64(len(w.names)))))
	for _, r := range w.log {
		if err := w.groups.Load(r); err != nil {
			w.t.Fatalf("load: %v", err)
		}
	}
	w.groups.Loaded(w.now)
	w.held = nil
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
		"set": w.cmdSet, "join": w.cmdJoin, "sync": w.cmdSync, "heartbeat": w.cmdHeartbeat, "leave": w.cmdLeave, "commit": w.cmdCommit,
		"offsets": w.cmdOffsets, "describe": w.cmdDescribe, "list": w.cmdList, "delete": w.cmdDelete, "delete-offsets": w.cmdDeleteOffsets,
		"wait": w.cmdWait, "failover": w.cmdFailover, "log": w.cmdLog,
	}
	command, ok := commands[d.Cmd]
	if !ok {
		w.t.Fatalf("unknown command %s", d.Cmd)
	}
	command(d, words)
	w.groups.check(w.t)
	if w.out.Len() == 0 {
		return "ok\n"
	}
	return w.out.String()
}

// cmdSet changes limits, or what the log does: log=holds, log=takes, log=NOT_ENOUGH_REPLICAS.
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
			w.t.Fatalf("unknown setting %s", a.Key)
		}
		w.groups.limits = w.limits
	}
}

// cmdJoin: join GROUP CLIENT [protocols=range,sticky] [topics=foo] [session=10s] [rebalance=60s] [instance=i] [version=9] [id=a.1].
func (w *world) cmdJoin(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = int16(w.number(option(d, "version", "9")))
	req.Group, req.MemberID = words[0], w.idOf(d, words[1])
	req.SessionTimeoutMillis = int32(w.duration(option(d, "session", "10s")).Milliseconds())
	req.RebalanceTimeoutMillis = int32(w.duration(option(d, "rebalance", "60s")).Milliseconds())
	req.InstanceID = nullable(option(d, "instance", ""))
	req.ProtocolType = option(d, "type", consumerType)
	subscription := kmsg.ConsumerMemberMetadata{Topics: strings.Split(option(d, "topics", "foo"), ",")}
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
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: []byte(a.Vals[0])})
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

// cmdCommit: commit GROUP CLIENT foo/0=5 ...; generation=-1 and id= are those of a client without membership.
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
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}})
		}
	}
	w.ask(words[1], req)
}

func (w *world) cmdOffsets(_ *datadriven.TestData, words []string) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Groups = 8, []kmsg.OffsetFetchRequestGroup{{Group: words[0]}}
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

// cmdWait lets time pass, from one deadline to the next.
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

// cmdFailover: another broker leads the partition. What was not in the log is lost, and so is who waited.
func (w *world) cmdFailover(*datadriven.TestData, []string) {
	w.restart()
	clear(w.calls)
}

func (w *world) cmdLog(*datadriven.TestData, []string) { w.say("%d records", len(w.log)) }

// ask makes a request in a client's name.
func (w *world) ask(client string, req kmsg.Request) {
	c := &Call{Request: req, ClientID: client, Host: "/10.0.0.1"}
	w.calls[c] = client
	w.act(w.groups.Handle(w.now, c))
}

// act does what the groups want.
func (w *world) act(e Effects) {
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
	w.held = append(w.held, e.Writes...)
	w.completeWrites()
}

// completeWrites lets the log take, or refuse, what waits for it.
func (w *world) completeWrites() {
	for len(w.held) > 0 && !w.holding {
		next := w.held[0]
		w.held = w.held[1:]
		if w.refusal == nil {
			w.log = append(w.log, next.Records...)
			for _, r := range next.Records {
				w.say("log: %s", w.recordText(r))
			}
		}
		w.act(w.groups.CompleteWrite(w.now, next, Outcome{InLog: w.refusal == nil, Refusal: w.refusal}))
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

// option is the value of key=value, or what it is by default. A key without a value is empty.
func option(d *datadriven.TestData, key, otherwise string) string {
	i := slices.IndexFunc(d.CmdArgs, func(a datadriven.CmdArg) bool { return a.Key == key })
	if i < 0 {
		return otherwise
	}
	return strings.Join(d.CmdArgs[i].Vals, ",")
}

// idOf is the member id that a client uses: its newest one, unless the command says another.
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

// name is what a story calls a member id.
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
