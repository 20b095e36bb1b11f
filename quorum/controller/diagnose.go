package controller

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Diagnose returns the soft state that `skiff explain` shows: the logs of a topic's leaderless partitions, and the last
// refused registration of a broker id. It changes nothing.
func Diagnose(img *fsm.Image, env *Env, req *controllerv1.DiagnoseRequest) Decision[*controllerv1.DiagnoseResponse] {
	reply := &controllerv1.DiagnoseResponse{}
	if r, ok := env.Liveness.refused[req.GetBrokerId()]; ok && req.BrokerId != nil && !r.expired(env.Now) {
		reply.RefusedRegistration, reply.RefusedAtMs = r.message, r.at.UnixMilli()
	}
	if topic, ok := img.TopicByName(req.GetTopic()); ok {
		reply.Leaderless = env.describeLeaderless(img, topic)
	}
	return Decision[*controllerv1.DiagnoseResponse]{Reply: reply}
}

func (e *Env) describeLeaderless(img *fsm.Image, topic *fsm.Topic) []*controllerv1.LeaderlessPartition {
	var list []*controllerv1.LeaderlessPartition
	for n, p := range topic.Partitions() {
		l := e.liveLogs(img, fsm.PartitionID{Topic: topic.ID(), Partition: n}, p)
		if l == nil {
			continue
		}
		item := &controllerv1.LeaderlessPartition{PartitionId: n, AwaitedBrokers: slices.Concat(l.starting, l.fencedLate)}
		for _, r := range l.reported {
			item.Logs = append(item.Logs, r.held.toProto(r.broker, true))
		}
		if next, ok := e.nextEligible(img, l); ok {
			item.ElectionInMs, item.HasCompleteLog = proto.Int64(next.wait.Milliseconds()), true
		} else if left, ok := e.recoveryIn(img, l); ok {
			item.ElectionInMs, item.HasCompleteLog = proto.Int64(left.Milliseconds()), l.winnerHasAllRecords()
		}
		if list = append(list, item); len(list) == maxListed {
			break
		}
	}
	return list
}
