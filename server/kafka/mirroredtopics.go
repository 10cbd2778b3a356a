package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A mirror copies topics into this cluster from another one, its source. This file keeps clients from writing to
// such a copy, and from creating a topic that conflicts with a mirror.

// routeProduce reports whether the writes to a topic go to the source of its mirror, or returns why it takes none.
func routeProduce(v *state.View, topic string, transactional bool) (forward bool, refusal *fault) {
	if refusal = readOnly(v, topic); refusal == nil {
		return false, nil
	}
	t, exists := v.Topic(topic)
	switch {
	case !exists || !v.Forwards(t):
		return false, refusal
	case transactional:
		return false, faultOf(kerr.InvalidTopicException, fmt.Sprintf("mirror %s cannot forward transactions on topic %s: use the source cluster, or run %s",
			t.Mirror, topic, shell.Barnabas("mirror promote", t.Mirror).Code()))
	}
	return true, nil
}

// planLocalTopic is planTopic for a client's topic, as opposed to a mirror's copy.
func (b *broker) planLocalTopic(v *state.View, w *topicSpec) (*topicPlan, *fault) {
	plan, f := b.planTopic(v, w)
	if f != nil {
		return nil, f
	}
	if why := v.WouldSplit(w.name); why != "" {
		return nil, faultOf(kerr.PolicyViolation, why)
	}
	return plan, nil
}

// readOnly returns the error for producers of an internal or mirrored topic, or nil. Every client
// treats its code as permanent.
func readOnly(v *state.View, topic string) *fault {
	if state.InternalTopic(topic) {
		return faultOf(kerr.InvalidTopicException, "Cannot append to internal topic "+topic)
	}
	if t, ok := v.Topic(topic); ok && t.Mirror != "" {
		return faultOf(kerr.InvalidTopicException, t.ReadOnlyReason())
	}
	return nil
}
