package doctor

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestCheckupOfLiftedLimits(t *testing.T) {
	created := topic("t", 1, 2).GetCreateTopic()
	lifted := []*pb.ConfigEntry{{Name: "retention.ms", Value: "-1"}, {Name: "retention.bytes", Value: "-1"}}
	for name, c := range map[string]struct {
		lifted           []*pb.ConfigEntry
		key, value, want string
	}{
		"still unlimited": {lifted, "segment.ms", "5", "care Topics: 1 promoted topic without a retention limit"},
		"one limit set":   {lifted, "retention.bytes", "5", noFindings},
		"compacted":       {lifted, "cleanup.policy", "compact", noFindings},
		"the owner's own": {nil, "retention.ms", "-1", noFindings},
	} {
		s := newState(t,
			(&state.Mirror{Name: "m", Servers: []string{"old:9092"}}).Put(),
			&pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: &pb.MirrorTopic{Mirror: "m", Topic: created}}},
			&pb.Command{Body: &pb.Command_PromoteTopics{PromoteTopics: &pb.PromoteTopics{Mirror: "m",
				Topics: []*pb.PromotedTopic{{TopicId: created.TopicId, Settings: c.lifted}}}}},
			&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1,
				Entries: []*pb.ConfigEntry{{Name: c.key, Value: c.value}}}}})
		assertFound(t, name, Input{View: s.View(), Begun: time.Now()}, c.want)
	}
}
