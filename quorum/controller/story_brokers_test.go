package controller

import (
	"fmt"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// cmdBrokers registers and unfences brokers, without output.
func (w *world) cmdBrokers(d *datadriven.TestData) string {
	for _, arg := range d.CmdArgs {
		id := toID(w.t, arg.Key)
		commit(w, RegisterBroker(w.img, w.env, w.registration(id)), nil)
		b, _ := w.img.Broker(id)
		w.heartbeat(&controllerv1.SessionRequest{BrokerId: id, BrokerEpoch: b.Epoch, MetadataOffset: w.img.AppliedOffset()})
	}
	return ""
}

func (w *world) registration(id int32) *controllerv1.RegisterRequest {
	w.incarnations[id]++
	w.stopped[id] = false
	req := &controllerv1.RegisterRequest{
		ClusterId:           testClusterID(),
		BrokerId:            id,
		IncarnationId:       incarnation(id, w.incarnations[id]).Bytes(),
		PreviousBrokerEpoch: -1,
		Directories:         [][]byte{directory(id).Bytes()},
		Listeners:           []*metadatav1.Listener{{Name: "PLAINTEXT", Host: fmt.Sprintf("b%d", id), Port: 9092}},
		Features:            w.supported(),
	}
	if rack, ok := w.racks[id]; ok {
		req.Rack = &rack
	}
	return req
}

// cmdRegister registers one broker: "register 1". "same" keeps the incarnation, and "clean" follows a clean shutdown.
// Other arguments override fields of the request.
func (w *world) cmdRegister(d *datadriven.TestData) string {
	o := w.options(d)
	id := toID(w.t, d.CmdArgs[0].Key)
	req := w.registration(id)
	if o.has("same") {
		w.incarnations[id]--
		req.IncarnationId = incarnation(id, w.incarnations[id]).Bytes()
	}
	if o.has("incarnation") {
		req.IncarnationId = incarnation(id, byte(o.number("incarnation", 0))).Bytes()
	}
	if b, ok := w.img.Broker(id); ok && o.has("clean") {
		req.PreviousBrokerEpoch = b.Epoch
	}
	if b, ok := w.img.Broker(id); ok && o.has("intact") { // "intact" after a kill, "intact=5" to name the broker epoch
		req.IntactSinceBrokerEpoch = proto.Int64(int64(o.number("intact", int(b.Epoch))))
	}
	req.MinInsyncReplicas = int32(o.number("min-isr", 0))
	req.ClusterId = o.text("cluster", req.GetClusterId())
	if o.has("no-cluster") {
		req.ClusterId = ""
	}
	w.spoilDirectories(o, req)
	req.CordonedDirectories = w.directories(o.list("cordoned"))
	w.spoilEndpoints(o, req)
	return commit(w, RegisterBroker(w.img, w.env, req), func(r *controllerv1.RegisterResponse) string {
		return fmt.Sprintf("broker epoch %s, catch up to %s, session %d ms\n",
			offsetText(r.GetBrokerEpoch()), offsetText(r.GetMetadataOffset()), r.GetSessionTimeoutMs())
	})
}

// spoilDirectories handles dirs=7,8, which selects directories by number. "reserved", "short" and "none" are invalid
// values.
func (w *world) spoilDirectories(o options, req *controllerv1.RegisterRequest) {
	if !o.has("dirs") {
		return
	}
	req.Directories = nil
	for _, text := range o.list("dirs") {
		switch text {
		case "none":
		case "reserved":
			req.Directories = append(req.Directories, fsm.UUID{15: 1}.Bytes())
		case "short":
			req.Directories = append(req.Directories, []byte{1, 2, 3})
		default:
			req.Directories = append(req.Directories, directory(toID(w.t, text)).Bytes())
		}
	}
}

// directories parses directory numbers and the special ids "lost" and "unassigned".
func (w *world) directories(names []string) [][]byte {
	var list [][]byte
	for _, name := range names {
		switch name {
		case "":
		case "lost":
			list = append(list, fsm.LostDirectory.Bytes())
		case "unassigned":
			list = append(list, fsm.UnassignedDirectory.Bytes())
		default:
			list = append(list, directory(toID(w.t, name)).Bytes())
		}
	}
	return list
}

func (w *world) spoilEndpoints(o options, req *controllerv1.RegisterRequest) {
	if o.has("host") {
		req.Listeners[0].Host = o.text("host", "")
	}
	if o.has("port") {
		req.Listeners[0].Port = uint32(o.number("port", 0))
	}
	if o.has("no-listeners") {
		req.Listeners = nil
	}
	if o.has("no-features") {
		req.Features = nil
	}
	if o.has("old-features") {
		req.Features = []*metadatav1.Feature{{Name: FeatureName, MinLevel: fsm.FirstLevel, MaxLevel: fsm.FirstLevel}}
	}
	if o.has("feature") { // feature=name,min,max
		f := o.list("feature")
		req.Features = []*metadatav1.Feature{{Name: f[0], MinLevel: toID(w.t, f[1]), MaxLevel: toID(w.t, f[2])}}
	}
}

// cmdHeartbeat sends one heartbeat: "heartbeat 1 want-shut-down", "heartbeat 1 offset=3 want-fence".
func (w *world) cmdHeartbeat(d *datadriven.TestData) string {
	o := w.options(d)
	id := toID(w.t, d.CmdArgs[0].Key)
	req := &controllerv1.SessionRequest{BrokerId: id, MetadataOffset: int64(o.number("offset", int(w.img.AppliedOffset())))}
	if b, ok := w.img.Broker(id); ok {
		req.BrokerEpoch = b.Epoch
	}
	req.BrokerEpoch = int64(o.number("epoch", int(req.GetBrokerEpoch())))
	req.WantFence, req.WantShutDown, req.Goodbye = o.has("want-fence"), o.has("want-shut-down"), o.has("goodbye")
	req.OfflineDirectories, req.CordonedDirectories = w.directories(o.list("offline")), w.directories(o.list("cordoned"))
	req.UnwritableDirectories, req.DiskHung = w.directories(o.list("unwritable")), o.has("hung")
	if req.GetGoodbye() {
		w.stopped[id] = true
	}
	return w.heartbeat(req)
}

// heartbeat renews the session and decides the heartbeat. If NeedsDecision is false, it checks that the heartbeat
// changes nothing and uses no soft state.
func (w *world) heartbeat(req *controllerv1.SessionRequest) string {
	if b, ok := w.img.Broker(req.GetBrokerId()); ok && b.Epoch == req.GetBrokerEpoch() {
		w.liveness.Touch(b.ID, b.Epoch, req.GetMetadataOffset(), w.env.Now)
	}
	needed := NeedsDecision(w.img, req)
	env := *w.env
	if !needed {
		env.Liveness = nil
	}
	decision := Heartbeat(w.img, &env, req)
	if !needed && (len(decision.Batches) > 0 || decision.Update != nil) {
		w.t.Errorf("NeedsDecision is false, but the heartbeat %v decides %v", req, decision.Batches)
	}
	return commit(w, decision, func(r *controllerv1.SessionResponse) string {
		if r.GetError() != nil {
			return errorText(r.GetError()) + "\n"
		}
		var said []string
		for _, s := range []struct {
			is   bool
			text string
		}{{r.GetIsCaughtUp(), "caught up"}, {!r.GetIsCaughtUp(), "behind"}, {
			r.GetIsFenced(), "fenced",
		}, {r.GetShouldShutDown(), "may stop"}} {
			if s.is {
				said = append(said, s.text)
			}
		}
		return strings.Join(said, ", ") + "\n"
	})
}

// cmdAssignReplicas reports the directories of a broker's replicas: "assign-replicas 1 foo-0=11 bar-1=12".
func (w *world) cmdAssignReplicas(d *datadriven.TestData) string {
	id := toID(w.t, d.CmdArgs[0].Key)
	req := &controllerv1.AssignReplicasRequest{BrokerId: id}
	if b, ok := w.img.Broker(id); ok {
		req.BrokerEpoch = b.Epoch
	}
	for _, arg := range d.CmdArgs[1:] {
		if arg.Key == "epoch" {
			req.BrokerEpoch = int64(toInt(w.t, arg.Vals[0]))
			continue
		}
		name, n := w.partition(arg.Key)
		item := &controllerv1.ReplicaAssignmentToDirectory{
			TopicId: fsm.UUID{0xff, 1}.Bytes(), PartitionId: n, Directory: w.directories(arg.Vals)[0],
		}
		if name != "(unknown)" {
			item.TopicId = w.topicID(name)
		}
		req.Replicas = append(req.Replicas, item)
	}
	return commit(w, AssignReplicas(w.img, w.env, req), func(r *controllerv1.AssignReplicasResponse) string {
		var b strings.Builder
		for _, item := range r.GetReplicas() {
			if item.GetError() != nil {
				fmt.Fprintf(&b, "%s-%d: %s\n", w.topicName(item.GetTopicId()), item.GetPartitionId(), errorText(item.GetError()))
			}
		}
		return b.String()
	})
}

// cmdTick advances the clock: "tick 10s without=2,3". Every second, the other brokers send a heartbeat and the
// controller checks the sessions.
func (w *world) cmdTick(d *datadriven.TestData) string {
	o := w.options(d)
	left, err := time.ParseDuration(d.CmdArgs[0].Key)
	if err != nil {
		w.t.Fatalf("tick: %v", err)
	}
	silent := toIDs(w.t, o.list("without"))
	var out strings.Builder
	for left != 0 {
		step := min(left, time.Second)
		left -= step
		w.env.Now = w.env.Now.Add(step)
		w.beatAll(silent)
		out.WriteString(commit(w, ExpireSessions(w.img, w.env), nil))
	}
	return out.String()
}

func (w *world) beatAll(silent []int32) {
	for b := range w.img.Brokers() {
		if !contains(silent, b.ID) && !w.stopped[b.ID] {
			w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now)
		}
	}
}

func contains(ids []int32, id int32) bool {
	for _, other := range ids {
		if other == id {
			return true
		}
	}
	return false
}

func (w *world) cmdFence(d *datadriven.TestData) string {
	why := reason("broker_process_gone", "broker %s refuses connections", d.CmdArgs[0].Key)
	return commit(w, fenceBroker(w.img, w.env, toID(w.t, d.CmdArgs[0].Key), why), nil)
}

func (w *world) cmdUnregister(d *datadriven.TestData) string {
	req := &controllerv1.UnregisterBrokerRequest{BrokerId: toID(w.t, d.CmdArgs[0].Key)}
	return commit(w, withDryRun(w, UnregisterBroker, req), nil)
}

// cmdHold holds a broker: "hold 1 drained", "hold 1 fenced", "hold 1 none".
func (w *world) cmdHold(d *datadriven.TestData) string {
	holds := map[string]metadatav1.BrokerHold{
		"none": metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, "drained": metadatav1.BrokerHold_BROKER_HOLD_DRAINED,
		"fenced": metadatav1.BrokerHold_BROKER_HOLD_FENCED, "strange": 7,
	}
	req := &controllerv1.HoldBrokerRequest{BrokerId: toID(w.t, d.CmdArgs[0].Key), Hold: holds[d.CmdArgs[1].Key]}
	return commit(w, withDryRun(w, HoldBroker, req), func(r *controllerv1.HoldBrokerResponse) string {
		return when(r.GetAlready(), "already\n") +
			when(r.GetRemainingLeaders() > 0, fmt.Sprintf("still leads %d\n", r.GetRemainingLeaders()))
	})
}

// cmdFailover simulates a controller failover, which loses the soft state.
func (w *world) cmdFailover(*datadriven.TestData) string {
	w.liveness.Reset(w.img, w.env.Now)
	w.env.Inventories.Reset(w.img.AppliedOffset(), w.env.Now)
	w.watch.Claimed(w.img, w.env.Now)
	w.env.Balancer = &Balancer{}
	return ""
}

func (w *world) cmdProducerIDs(d *datadriven.TestData) string {
	o := w.options(d)
	req := &controllerv1.ReserveProducerIDsRequest{BrokerId: toID(w.t, d.CmdArgs[0].Key)}
	if b, ok := w.img.Broker(req.GetBrokerId()); ok {
		req.BrokerEpoch = b.Epoch
	}
	req.BrokerEpoch = int64(o.number("epoch", int(req.GetBrokerEpoch())))
	return commit(w, ReserveProducerIDs(w.img, w.env, req), func(r *controllerv1.ReserveProducerIDsResponse) string {
		return fmt.Sprintf("producer ids %d to %d\n", r.GetFirstProducerId(), r.GetFirstProducerId()+int64(r.GetCount())-1)
	})
}

func (w *world) cmdRegisterController(d *datadriven.TestData) string {
	o := w.options(d)
	id := toID(w.t, d.CmdArgs[0].Key)
	rec := &metadatav1.ControllerRegistered{
		NodeId:        id,
		DirectoryId:   directory(id).Bytes(),
		IncarnationId: incarnation(id, byte(o.number("incarnation", 1))).Bytes(),
		Listeners:     []*metadatav1.Listener{{Name: "CONTROLLER", Host: o.text("host", "c"), Port: uint32(o.number("port", 9093))}},
	}
	if o.has("features") {
		rec.Features = w.supported()
	}
	if o.has("no-directory") {
		rec.DirectoryId = nil
	}
	return commit(w, RegisterController(w.img, w.env, rec), nil)
}

// supported returns the features of a registration. It does not use fsm.Supported, because ids and placements depend on
// the image's digest, and each new level would change every story.
func (w *world) supported() []*metadatav1.Feature {
	return fsm.FeaturesProto([]fsm.Feature{{Name: FeatureName, Min: fsm.FirstLevel, Max: w.img.Level()}})
}
