package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeLogDirs, key 35, versions 1 to 5: returns this broker's log directories with their replica sizes and disk
// space. An offline directory gets KAFKA_STORAGE_ERROR. A null topic list means all topics. IsFuture is never set,
// because Skiff does not move replicas between directories. Version 5 reports cordoned directories (KIP-1066).
var describeLogDirsAPI = api{
	key:        35,
	advertised: versions(1, 5),
	served:     versions(1, 5),
	listing:    true,
	guard:      guardCluster(authorizer.Describe, denyDescribeLogDirs),
	handle:     handled((*Server).describeLogDirs),
}

func (s *Server) describeLogDirs(_ context.Context, _ *call, req *kmsg.DescribeLogDirsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DescribeLogDirsResponse](req)
	resp.Dirs = []kmsg.DescribeLogDirsResponseDir{}
	for _, dir := range s.config.Replicas.LogDirs(wantedReplicas(req)) {
		resp.Dirs = append(resp.Dirs, s.describeLogDir(dir))
	}
	return resp, nil
}

func (s *Server) describeLogDir(dir replica.LogDir) kmsg.DescribeLogDirsResponseDir {
	out := kmsg.NewDescribeLogDirsResponseDir()
	out.Dir, out.Topics = dir.Path, []kmsg.DescribeLogDirsResponseDirTopic{}
	if out.ErrorCode = s.code(dir.Err); dir.Err != nil {
		return out
	}
	out.TotalBytes, out.UsableBytes, out.IsCordoned = dir.TotalBytes, dir.UsableBytes, dir.Cordoned
	for _, r := range dir.Replicas { // sorted by topic
		n := len(out.Topics)
		if n == 0 || out.Topics[n-1].Topic != r.Topic {
			t := kmsg.NewDescribeLogDirsResponseDirTopic()
			t.Topic = r.Topic
			out.Topics, n = append(out.Topics, t), n+1
		}
		p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		p.Partition, p.Size, p.OffsetLag = r.ID.Partition, r.SizeBytes, r.Lag
		out.Topics[n-1].Partitions = append(out.Topics[n-1].Partitions, p)
	}
	return out
}

// wantedReplicas returns a function that reports whether the request includes a replica, or nil if it includes all.
func wantedReplicas(req *kmsg.DescribeLogDirsRequest) func(string, int32) bool {
	if req.Topics == nil {
		return nil
	}
	asked := map[string][]int32{}
	for _, t := range req.Topics {
		asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
	}
	for _, partitions := range asked {
		slices.Sort(partitions)
	}
	return func(topic string, partition int32) bool {
		_, found := slices.BinarySearch(asked[topic], partition)
		return found
	}
}

// denyDescribeLogDirs returns no directories. Before version 3 there is no field for the error code.
func denyDescribeLogDirs(_ *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse) {
	resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
}
