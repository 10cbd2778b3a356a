package groupcoord

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A pattern is the regex of a KIP-848 subscription, or the topic filter in a ZooKeeper-based consumer's
// registration znode. Everything here only warms a cache: the coordinator reaches the same results without
// it, and reports invalid patterns itself.

// learnTopics matches a request's patterns against the topics visible to its client. This fills
// topicfilter's cache on the caller's goroutine, so that matching does not block the coordinator.
func learnTopics(ctx context.Context, v *state.View, sight core.Sight, r *core.Request) {
	if r.Kafka != nil {
		if b, ok := r.Kafka.Body.(*kmsg.ConsumerGroupHeartbeatRequest); ok && b.SubscribedTopicRegex != nil {
			learn(ctx, v, *b.SubscribedTopicRegex, sight.Of(v, r.Kafka.Client))
		}
		return
	}
	// The getters accept nil, so any other command yields no data, and thus no registration.
	create := r.Command.GetCreateZnode()
	data, writer := create.GetData(), state.Writer{Principal: create.GetPrincipal()}
	if set := r.Command.GetSetZnode(); set != nil {
		data, writer.Principal = set.Data, set.Principal
	}
	if s, ok := v.Session(id.SessionID(r.Command.GetOrigin().GetSession())); ok {
		writer.Host = s.Host
	}
	learnRegistration(ctx, v, data, sight.OfWriter(v, writer))
}

func learnRegistration(ctx context.Context, v *state.View, data []byte, sees func(topic string) bool) {
	if reg, ok := state.ParseRegistration(data); ok && reg.Pattern != "static" && len(reg.Topics) == 1 { // multiple patterns are unsupported
		learn(ctx, v, topicfilter.Old(reg.Topics[0].Topic), sees)
	}
}

func learn(ctx context.Context, v *state.View, expression string, sees func(topic string) bool) {
	filter, err := topicfilter.Compile(expression)
	if expression == "" || err != nil {
		return // the coordinator refuses it
	}
	filter.Learn(func(yield func(string) bool) {
		v.Topics(func(t *state.Topic) bool { return ctx.Err() == nil && (!sees(t.Name) || yield(t.Name)) })
	})
}

// learnGroups fills the cache for existing members while a new coordinator starts.
func learnGroups(ctx context.Context, v *state.View, sight core.Sight) {
	v.Groups(func(g *state.Group) bool {
		for _, m := range g.Members {
			if m.Consumer != nil && m.Consumer.Regex != "" {
				learn(ctx, v, m.Consumer.Regex, sight.Of(v, acl.Client{Principal: m.Principal, Host: m.Host}))
			}
		}
		v.Members(g.Name, func(_ string, z *state.Znode) bool {
			learnRegistration(ctx, v, z.Data, sight.OfWriter(v, *cmp.Or(z.Writer, &state.Writer{})))
			return ctx.Err() == nil
		})
		return ctx.Err() == nil
	})
}
