package state

import (
	"errors"
	"fmt"
	"path/filepath"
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
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// TestScripts runs testdata/*.txt. 7/2 is producer id 7 with epoch 2. Requests take id= (default t), v= for the
// version, and conn= for the connection (default: the newest).
//
//	init [P] [timeout=MS]          InitProducerId
//	add P a-0...                   AddPartitionsToTxn
//	add-offsets P                  AddOffsetsToTxn
//	verify P a-0..., produce ...   the verification of TV1, and of TV2
//	commit P, abort P              EndTxn of TV1; with v=5, of TV2
//	describe, list [state=] [producer=] [older=MS]
//	abandon                        the sender of the oldest waiting call gives up
//	hold, release, fail WHAT...    writes, markers or ids stall, go on, or fail once
//	fail writes [in-log] [large]   the ISR shrinks after the append; the record is too large
//	wait DURATION
//	failover [keep]                a new coordinator loads the log; keep commits the held writes first
//	store P, corrupt [key]         append an Empty record, or a malformed one
//	create, delete TOPIC
//	budget [ids] [work]            mark these accounts as full, and print the usage
func TestScripts(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d scripts: %v", len(paths), err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			w := newWorld(t)
			datadriven.RunTest(t, path, w.run)
			if w.machine.Release(); w.budget.used != [Accounts]int{} {
				t.Errorf("the budget still has %v bytes", w.budget.used)
			}
		})
	}
}

// world is a coordinator with a log in memory.
type world struct {
	t       *testing.T
	now     time.Time
	image   *fsm.Image
	names   map[fsm.UUID]string
	budget  testBudget
	senders *shard.Senders
	machine *Transactions
	log     []machine.Record

	coordinatorEpoch int32
	nextID           int64
	connection       uint64
	// held and failing contain "writes", "markers" and "ids". failure is the outcome of a failing write.
	held, failing map[string]bool
	failure       machine.Outcome
	writes        []*machine.Write
	jobs          []machine.Job
	// calls are unanswered, and commands has their lines. current is the call of this command.
	calls    []*machine.Call
	commands map[*machine.Call]string
	current  *machine.Call
	out      strings.Builder
}

func newWorld(t *testing.T) *world {
	w := &world{
		senders: newSenders(),
		t:       t, now: testStart, names: map[fsm.UUID]string{},
		nextID: 7, held: map[string]bool{}, failing: map[string]bool{},
		commands: map[*machine.Call]string{},
	}
	w.setImage(testImage(t))
	w.failover()
	return w
}

func (w *world) setImage(img *fsm.Image) {
	w.image = img
	for topic := range img.Topics() {
		if w.names[topic.ID()] == "" {
			name := topic.Name()
			for _, other := range w.names {
				if other == topic.Name() {
					name += "'" // a re-created topic
				}
			}
			w.names[topic.ID()] = name
		}
	}
	if w.machine != nil {
		w.carryOut(w.machine.SetImage(w.now, img))
	}
}

func (w *world) failover() {
	if w.machine != nil {
		w.machine.Release()
	}
	w.writes, w.jobs, w.calls = nil, nil, nil
	clear(w.held)
	w.coordinatorEpoch++
	cfg := testConfig(&w.budget, w.coordinatorEpoch, w.senders)
	cfg.Blocked = func(id string, change int) { w.printf("blocked: %s %+d", id, change) }
	w.machine = New(cfg)
	for offset, r := range w.log {
		if err := w.machine.Load(machine.Stored{Record: r, Offset: int64(offset)}); err != nil {
			w.printf("error: %v", err)
		}
	}
	w.carryOut(w.machine.Loaded(w.now, w.image))
}

// command is a line of a script.
type command struct {
	t       *testing.T
	words   []string
	options map[string]string
}

func (c command) has(word string) bool { return slices.Contains(c.words, word) }

func (c command) parse(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

func (c command) number(option string, otherwise int64) int64 {
	if text, ok := c.options[option]; ok {
		return c.parse(text)
	}
	return otherwise
}

func (c command) producer() producer {
	if len(c.words) == 0 {
		return noProducer
	}
	id, epoch, _ := strings.Cut(c.words[0], "/")
	return producer{c.parse(id), int16(c.parse(epoch))}
}

func (c command) partitions(img *fsm.Image) (list []partition) {
	for _, word := range c.words[1:] {
		name, number, _ := strings.Cut(word, "-")
		p := partition{topic: name, id: fsm.PartitionID{Partition: int32(c.parse(number))}}
		if topic, ok := img.TopicByName(name); ok {
			p.id.Topic = topic.ID()
		}
		list = append(list, p)
	}
	return list
}

func (w *world) run(t *testing.T, d *datadriven.TestData) string {
	w.t, w.current = t, nil
	w.out.Reset()
	c := command{t: t, options: map[string]string{"id": "t"}}
	for _, arg := range d.CmdArgs {
		if len(arg.Vals) == 0 {
			c.words = append(c.words, arg.Key)
		} else {
			c.options[arg.Key] = arg.Vals[0]
		}
	}
	if req := w.request(d.Cmd, c); req != nil {
		if v := c.number("v", -1); v >= 0 {
			req.SetVersion(int16(v))
		}
		w.current = &machine.Call{Request: req, Connection: uint64(c.number("conn", int64(w.connection)))}
		w.connection = max(w.connection, w.current.Connection)
		w.calls, w.commands[w.current] = append(w.calls, w.current), strings.Join(append([]string{d.Cmd}, c.words...), " ")
		w.carryOut(w.machine.Handle(w.now, w.current))
	} else {
		w.event(d.Cmd, c)
	}
	w.settle()
	if slices.Contains(w.calls, w.current) {
		w.printf("waits")
	}
	return w.out.String()
}

// request returns nil if the command is not a request.
func (w *world) request(name string, c command) kmsg.Request {
	switch id := c.options["id"]; name {
	case "init":
		req := initRequest(id, c.producer())
		req.TransactionTimeoutMillis = int32(c.number("timeout", 60_000))
		return req
	case "add":
		return addRequest(id, c.producer(), c.partitions(w.image)...)
	case "add-offsets":
		return &kmsg.AddOffsetsToTxnRequest{Version: 4, TransactionalID: id, ProducerID: c.producer().id, ProducerEpoch: c.producer().epoch}
	case "verify", "produce":
		return verifyRequest(id, c.producer(), name == "produce", c.partitions(w.image)...)
	case "commit", "abort":
		return endRequest(id, c.producer(), name == "commit", false)
	case "describe":
		return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	case "list":
		req := &kmsg.ListTransactionsRequest{StateFilters: strings.Fields(c.options["state"]), DurationFilterMillis: c.number("older", -1)}
		if id := c.number("producer", -1); id >= 0 {
			req.ProducerIDFilters = []int64{1000, id}
		}
		return req
	}
	return nil
}

func (w *world) event(name string, c command) {
	switch name {
	case "hold", "release":
		for _, what := range c.words {
			w.held[what] = name == "hold"
		}
	case "fail":
		w.held[c.words[0]], w.failing[c.words[0]] = false, true
		if w.failure = (machine.Outcome{InLog: c.has("in-log"), Refusal: kerr.CoordinatorNotAvailable}); c.has("large") {
			w.failure.Refusal = kerr.MessageTooLarge
		}
	case "abandon":
		call := w.calls[0]
		w.calls = w.calls[1:]
		w.carryOut(w.machine.Abandon(w.now, call))
	case "wait":
		d, err := time.ParseDuration(c.words[0])
		if err != nil {
			w.t.Fatal(err)
		}
		w.wait(d)
	case "failover":
		for _, write := range w.writes {
			if c.has("keep") {
				w.append(write.Records[0])
			}
		}
		w.failover()
	case "store":
		w.append(idleRecord(c.options["id"], c.producer(), w.now))
	case "corrupt":
		r := idleRecord(c.options["id"], producer{1, 1}, w.now)
		if r.Value = r.Value[:9]; c.has("key") {
			r.Key = r.Key[:3]
		}
		w.log = append(w.log, r)
	case "create":
		w.setImage(withTopic(w.t, w.image, c.words[0], 2))
	case "delete":
		topic, _ := w.image.TopicByName(c.words[0])
		w.setImage(fold(w.t, w.image, &metadatav1.Record{
			Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: topic.ID().Bytes()}},
		}))
	case "budget":
		w.budget.full = [Accounts]bool{IDs: c.has("ids"), Work: c.has("work")}
		ids, open := w.machine.Size()
		w.printf("%d ids use %d bytes; %d open transactions and the calls use %d",
			ids, w.budget.used[IDs], open, w.budget.used[Work])
	default:
		w.t.Fatalf("unknown command %q", name)
	}
}

func (w *world) wait(d time.Duration) {
	end := w.now.Add(d)
	for next := w.machine.Next(); !next.IsZero() && !next.After(end); next = w.machine.Next() {
		if next.After(w.now) {
			w.now = next
		}
		w.carryOut(w.machine.Tick(w.now))
		w.settle()
	}
	w.now = end
}

func (w *world) carryOut(e machine.Effects) {
	for _, r := range e.Replies {
		i := slices.Index(w.calls, r.To)
		if i < 0 {
			w.t.Fatalf("%q is answered, but it does not wait", w.commands[r.To])
		}
		w.calls = slices.Delete(w.calls, i, i+1)
		if r.To == w.current {
			w.printf("%s", w.renderResponse(r))
		} else {
			w.printf("%s: %s", w.commands[r.To], w.renderResponse(r))
		}
	}
	w.writes, w.jobs = append(w.writes, e.Writes...), append(w.jobs, e.Jobs...)
}

func kindOf(job machine.Job) string {
	if _, ok := job.(*MarkersJob); ok {
		return "markers"
	}
	return "ids"
}

// settle completes the writes and jobs that are not held.
func (w *world) settle() {
	for {
		if len(w.writes) > 0 && !w.held["writes"] {
			w.completeWrite()
		} else if i := slices.IndexFunc(w.jobs, func(j machine.Job) bool { return !w.held[kindOf(j)] }); i >= 0 {
			job := w.jobs[i]
			w.jobs = slices.Delete(w.jobs, i, i+1)
			w.completeJob(job)
		} else {
			return
		}
	}
}

// fails reports whether this write or job must fail.
func (w *world) fails(what string) bool {
	defer delete(w.failing, what)
	if w.failing[what] {
		w.printf("%s fail", what)
	}
	return w.failing[what]
}

func (w *world) completeWrite() {
	write, o := w.writes[0], machine.Outcome{InLog: true}
	w.writes = w.writes[1:]
	if w.fails("writes") {
		o = w.failure
	}
	if o.InLog {
		o.Offset = w.append(write.Records[0])
	}
	w.carryOut(w.machine.CompleteWrite(w.now, write, o))
}

func (w *world) append(r machine.Record) int64 {
	w.printf("log %d: %s", len(w.log), w.renderRecord(r))
	w.log = append(w.log, r)
	return int64(len(w.log) - 1)
}

func (w *world) completeJob(j machine.Job) {
	var err error
	if w.fails(kindOf(j)) {
		err = errors.New("failed")
	}
	switch job := j.(type) {
	case *MarkersJob:
		if job.Err = err; err == nil {
			w.printf("%s", w.renderMarkers(job))
		}
	case *ProducerIDJob:
		job.ID, job.Err = w.nextID, err
		w.nextID++
	}
	w.carryOut(w.machine.CompleteJob(w.now, j))
}

func (w *world) printf(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }
