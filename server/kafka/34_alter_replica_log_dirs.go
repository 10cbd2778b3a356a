package kafka

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var alterReplicaLogDirsAPI = deduplicated(
	register(34, 2, (*handlers).alterReplicaLogDirs, alterReplicaLogDirsRule).frames(listFrames),
	func(req *kmsg.AlterReplicaLogDirsRequest) {
		seen := map[id.TopicPartition]bool{} // a replica goes to one directory
		req.Dirs = slices.DeleteFunc(req.Dirs, func(d kmsg.AlterReplicaLogDirsRequestDir) bool {
			news := false // d names a replica that no earlier entry does
			for i := range d.Topics {
				t := &d.Topics[i]
				t.Partitions = slices.DeleteFunc(t.Partitions, func(n int32) bool {
					tp := id.TopicPartition{Topic: t.Topic, Partition: n}
					again := seen[tp]
					seen[tp], news = true, news || !again
					return again
				})
			}
			return !news
		})
	},
)

var alterReplicaLogDirsRule = wholeRequest(
	func(a *aclChecker, _ *kmsg.AlterReplicaLogDirsRequest) int16 { return a.refuses(onCluster(acl.Alter)) },
	func(req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse, code int16) {
		resp.Topics = answerLogDirs(req, func(string, int32, string) int16 { return code }).Topics
	},
)

// alterReplicaLogDirs starts moving replicas between this broker's log directories (KIP-113),
// without waiting for completion.
func (h *partitionHandlers) alterReplicaLogDirs(ctx context.Context, _ *call, req *kmsg.AlterReplicaLogDirsRequest) kmsg.Response {
	v, moved := h.deps.Views.View(), partitionChanges{}
	resp := answerLogDirs(req, func(topic string, n int32, dir string) int16 {
		code := codeOf(h.deps.Partitions.MoveReplica(topic, n, dir))
		if code != 0 {
			return code
		}
		if from := h.logDirOf(v, topic, n); from != "" && filepath.Clean(from) != filepath.Clean(dir) {
			moved.add(topic, n, from, dir)
		}
		return 0
	})
	// The change is the broker's, because only those who may describe the cluster see directories.
	var changes []*statepb.AuditChange
	for _, c := range moved.as("move replicas") {
		c.ResourceType, c.Resource, c.Topic = state.AuditBroker, strconv.Itoa(int(h.cfg.ID)), c.Resource
		changes = append(changes, c)
	}
	h.recordChanges(ctx, changes...)
	return resp
}

// logDirOf returns the directory of this broker's replica, or "" if the broker has only one.
func (h *partitionHandlers) logDirOf(v *state.View, topic string, n int32) string {
	b, registered := v.Broker(h.cfg.ID)
	t, exists := v.Topic(topic)
	if !registered || !exists || len(b.Dirs) == 0 {
		return ""
	}
	return b.Dirs[v.DirOf(b.ID, t.ID, n)].Path
}

// answerLogDirs builds the response by calling code for each replica in the request.
func answerLogDirs(
	req *kmsg.AlterReplicaLogDirsRequest,
	code func(topic string, n int32, dir string) int16,
) *kmsg.AlterReplicaLogDirsResponse {
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	for _, d := range req.Dirs {
		for _, t := range d.Topics {
			out := kmsg.NewAlterReplicaLogDirsResponseTopic()
			out.Topic = t.Topic
			for _, n := range t.Partitions {
				p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				p.Partition, p.ErrorCode = n, code(t.Topic, n, d.Dir)
				out.Partitions = append(out.Partitions, p)
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return resp
}
