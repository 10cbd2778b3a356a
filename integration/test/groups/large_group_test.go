package groups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Members join and get assignments even if their combined subscriptions exceed one metadata log
// entry.
func TestGroupLargerThanRaftEntry(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		client := harness.Client(t, c.Brokers())
		harness.CreateTopic(t, c.Brokers(), "t", 4, 3, nil)
		names := []string{"t"}
		for i := range 6000 { // 1.3 MB of names; the topics need not exist
			names = append(names, fmt.Sprintf("%s%d", strings.Repeat("x", 200), i))
		}
		type member struct {
			epoch int32
			owns  []kmsg.ConsumerGroupHeartbeatRequestTopic
		}
		members := []*member{{}, {}}
		beat := func(i int) error {
			m := members[i]
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = "large", fmt.Sprint("member", i), m.epoch, -1
			req.Topics = append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.owns...)
			if m.epoch == 0 {
				req.SubscribedTopicNames, req.RebalanceTimeoutMillis = names, 60_000
			}
			resp, err := req.RequestWith(t.Context(), client)
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			if err != nil {
				return err
			}
			m.epoch = resp.MemberEpoch
			if resp.Assignment != nil {
				m.owns = nil
				for _, t := range resp.Assignment.Topics {
					m.owns = append(m.owns, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
				}
			}
			return nil
		}
		testtool.Eventually(t, time.Minute, func() error {
			for i := range members {
				if err := beat(i); err != nil {
					return fmt.Errorf("member %d: %w", i, err)
				}
			}
			for i, m := range members {
				if len(m.owns) != 1 || len(m.owns[0].Partitions) != 2 {
					return fmt.Errorf("member %d has %v", i, m.owns)
				}
			}
			return nil
		})
	})
}
