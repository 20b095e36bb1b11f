package consumer

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// draftBytesMax is the size at which a draft takes no more requests, so that its records fit into one record batch.
const draftBytesMax = 512 << 10

// Draft decides requests one after the other, and collects their records for one write. While it is open, the group
// shows its changes, so nothing else may read the group.
type Draft struct {
	g   *Group
	env Env
	// timeouts holds the group's configs.
	timeouts Timeouts

	records []machine.Record
	bytes   int
	// undo restores the group, from its last element to its first.
	undo []change
	// touched has the members whose requests cannot be answered from the committed records.
	touched map[string]bool

	// probe leaves the group epoch and the target to a later draft.
	probe bool
	// first is set if the group had no members. Its first target does not wait for the assignment interval.
	first  bool
	counts Counts
	// joined lists the classic members that must send SyncGroup next.
	joined []string
	// job resolves a regular expression, and resolved is the job whose result the draft has.
	job, resolved *Job
	// classic is the record of the classic group that replaces this group.
	classic *kmsg.GroupMetadataValue
}

// Draft opens a draft. At most one draft of a group may be between [Draft.Close] and [Draft.Done] with records.
func (g *Group) Draft(env Env) *Draft {
	return &Draft{g: g, env: env, timeouts: env.Timeouts(env.Image, g.id), first: g.IsEmpty()}
}

// Handle decides a ConsumerGroupHeartbeat ([Heartbeat]), JoinGroup, SyncGroup, Heartbeat or LeaveGroup. The response is
// valid once the draft's records are committed. A refused request adds no record.
func (d *Draft) Handle(c *machine.Call) kmsg.Response {
	switch req := c.Request.(type) {
	case *Heartbeat:
		return d.heartbeat(c, req)
	case *kmsg.JoinGroupRequest:
		return d.joinClassic(c, req)
	case *kmsg.SyncGroupRequest:
		return d.syncClassic(req)
	case *kmsg.HeartbeatRequest:
		return d.heartbeatClassic(req)
	case *kmsg.LeaveGroupRequest:
		return d.leaveClassic(req)
	}
	panic(fmt.Sprintf("a consumer group cannot decide a %T", c.Request))
}

// Probe answers a request that changes nothing, while the records of another draft are being written. It returns a nil
// response if the request must wait for that write.
func (g *Group) Probe(env Env, writing *Draft, c *machine.Call) (kmsg.Response, *Job) {
	var id string
	switch req := c.Request.(type) {
	case *Heartbeat:
		if req.MemberEpoch > joinEpoch {
			id = req.MemberID
		}
	case *kmsg.SyncGroupRequest:
		id = req.MemberID
	case *kmsg.HeartbeatRequest:
		id = req.MemberID
	}
	if g.members[id] == nil || writing.touched[id] {
		return nil, nil
	}
	d := g.Draft(env)
	d.probe = true
	resp := d.Handle(c)
	if len(d.Close()) > 0 {
		return nil, nil
	}
	return resp, d.job
}

// IsFull reports whether further requests must wait for the next draft.
func (d *Draft) IsFull() bool { return d.bytes >= draftBytesMax || d.classic != nil }

// Job returns the job that a heartbeat has asked for, or nil.
func (d *Draft) Job() *Job { return d.job }

// Classic returns the classic group that replaces this group, or nil. Its record must be in the same write as those of
// the draft. If it has members and no leader, it must start with a rebalance.
func (d *Draft) Classic() *kmsg.GroupMetadataValue { return d.classic }

// Close restores the group and returns the records to write.
func (d *Draft) Close() []machine.Record {
	for _, c := range slices.Backward(d.undo) {
		d.g.set(c)
	}
	records := d.records
	d.records, d.undo = nil, nil
	return records
}

// Done reports that the draft's records, if any, are committed and settled. g is the group that has them, or nil if
// they deleted it.
func (d *Draft) Done(env Env, g *Group) {
	if d.counts != (Counts{}) {
		env.Count(d.counts)
	}
	if g == nil {
		return
	}
	for _, id := range d.joined {
		g.setStepDeadline(id, env.Now)
	}
	if j := d.resolved; j != nil && g.resolved[j.regex] != nil {
		g.resolvedAt[j.regex] = j.image.NextOffset()
	}
}

// put adds a record.
func (d *Draft) put(changes ...change) {
	for _, c := range changes {
		r := c.encode(d.g.id)
		d.records, d.bytes = append(d.records, r), d.bytes+len(r.Key)+len(r.Value)
		d.undo = append(d.undo, d.g.set(c))
		if c.kind == profileKey || c.kind == assignmentKey {
			if d.touched == nil {
				d.touched = map[string]bool{}
			}
			d.touched[c.name] = true
		}
	}
}

// Refusal is an error with a message for the client.
type Refusal struct {
	Err     *kerr.Error
	Message string
}

func refuse(err *kerr.Error, format string, args ...any) *Refusal {
	return &Refusal{err, fmt.Sprintf(format, args...)}
}
