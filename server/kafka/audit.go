package kafka

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The commands of a request enter the history of changes through its context (docs/dev/design/audit.md).

// Author implements author.Source.
func (c *call) Author() *statepb.Author {
	if c.conn == 0 { // see Server.Ask
		return author.New(author.Admin, c.principal, c.host, c.clientID)
	}
	principal := authorizer.Anonymous
	if c.userName != "" {
		principal = "User:" + c.userName
	}
	return author.New(author.Kafka, principal, c.host, c.clientID)
}

// withAuthor names the client in the context of a request, unless that is a consumer's or producer's routine. Their
// commits and aborts are the same commands as an operator's.
func withAuthor(ctx context.Context, c *call) context.Context {
	switch kmsg.Key(c.api.key) {
	case kmsg.Fetch, kmsg.Heartbeat, kmsg.OffsetCommit, kmsg.EndTxn:
		return ctx
	}
	return author.With(ctx, c)
}

// commitRole is what a connection's commits without a member have looked like. Only its responder uses it.
type commitRole uint8

const (
	noCommits commitRole = iota
	resetsOffsets
	savesProgress // its commits are no longer examined
)

// detectReset guesses whether a commit is an operator's reset, rather than a consumer's progress. If the guess
// rests on the group's state, it stores the result in the connection's commitRole, for later commits.
func (c *call) detectReset(v *state.View, cmd *statepb.CommitOffsets) bool {
	if cmd.Member != "" || cmd.Generation >= 0 {
		return false
	}
	if c.conn == 0 || c.declaresReset() {
		return true
	}
	if *c.commitRole == savesProgress {
		return false
	}
	// Kafka's tool before 2.5 is a consumer that connects, commits once and leaves.
	reset := *c.commitRole == noCommits && v.Deserted(cmd.From, cmd.Group)
	reset = reset || slices.ContainsFunc(cmd.Items, func(it *statepb.OffsetItem) bool {
		return v.LooksLikeReset(cmd.From, cmd.Group, it.Topic, it.Partition, id.Offset(it.Offset))
	})
	*c.commitRole = savesProgress
	if reset {
		*c.commitRole = resetsOffsets
	}
	return reset
}

// declaresReset reports whether an OffsetCommit has kafkaext.ResetTag, or comes from a tool that cannot send it: Java's
// admin client under its default ID, and the command line of 0.11.0, or in a version without tags.
func (c *call) declaresReset() bool {
	return c.taggedReset || strings.HasPrefix(c.clientID, "adminclient-") || c.clientID == kafkaext.CLIID
}

// recordChanges adds changes that are no commands to the history.
func (b *broker) recordChanges(ctx context.Context, changes ...*statepb.AuditChange) {
	if b.deps.Record != nil && len(changes) > 0 {
		defer waiting(ctx)()
		b.deps.Record(ctx, changes...)
	}
}

// partitionChanges collects what a request has done to partitions, by topic.
type partitionChanges map[string][]*statepb.AuditValue

func (p partitionChanges) add(topic string, partition int32, from, to string) {
	p[topic] = append(p[topic], &statepb.AuditValue{Name: state.PartitionName(partition), Old: &from, New: &to})
}

// as returns one change for each topic.
func (p partitionChanges) as(action string) (changes []*statepb.AuditChange) {
	for _, topic := range slices.Sorted(maps.Keys(p)) {
		changes = append(changes, &statepb.AuditChange{Action: action, ResourceType: state.AuditTopic, Resource: topic, Values: p[topic]})
	}
	return changes
}
