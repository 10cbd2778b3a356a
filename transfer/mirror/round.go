package mirror

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// link holds the connections to a source between rounds.
// Only one goroutine uses it at a time. client is nil until begin dials, and again after close.
type link struct{ client *source.Client }

func (l *link) close() {
	if l.client != nil {
		l.client.Close()
		l.client = nil
	}
}

// round is one pass over the source's metadata. A problem with one topic or group does not stop the others.
type round struct {
	*Config
	mirror         *state.Mirror
	remote         *source.Cluster
	topics, groups filter
	only           *regexp.Regexp // optional further filter on topics
	dryRun         bool

	describesDefaults bool            // the source reports the settings that its topics inherit
	unreadSettings    map[string]bool // the topics whose settings the source has not reported

	problems findings // prevent a promotion
	notes    findings
}

// begin starts a round with a new snapshot of the source's brokers and topics. It dials if necessary.
func (l *link) begin(ctx context.Context, cfg *Config, m *state.Mirror) (r *round, err error) {
	r = &round{Config: cfg, mirror: m, unreadSettings: map[string]bool{}, problems: findings{}, notes: findings{}}
	if r.topics, err = newFilter(m.Topics, m.ExcludeTopics); err != nil {
		return nil, err
	}
	if r.groups, err = newFilter(m.Groups, m.ExcludeGroups); err != nil {
		return nil, err
	}
	if l.client == nil {
		if l.client, err = cfg.Credentials.DialOn(ctx, cfg.Network, m); err != nil {
			return nil, explain(err)
		}
	}
	if r.remote, err = l.client.Describe(ctx); err != nil {
		l.close() // the source may return with other protocol versions
		return nil, explain(err)
	}
	r.describesDefaults = l.client.MaxVersion(kmsg.DescribeConfigs) >= 0
	if !r.describesDefaults {
		r.notes.add("retention",
			"Kafka before 0.11 does not expose its broker defaults; after a promotion this cluster's log.cleanup.policy applies, "+
				"and topics without a retention limit of their own get none")
		if m.ZooKeeper == "" {
			r.notes.add("ZooKeeper", "topic settings and the offsets of ZooKeeper-based consumers are not copied without --from-zookeeper")
		}
	}
	return r, nil
}

// write commits a command, unless the round is a dry run.
func (r *round) write(ctx context.Context, cmd *statepb.Command) error {
	if r.dryRun {
		return nil
	}
	return r.commit(ctx, cmd)
}

// original returns the source topic of a copy, or nil if that was deleted or recreated.
func (r *round) original(t *state.Topic) *source.Topic {
	remote := r.remote.Topics[t.Name]
	// SourceID is the ID of the topic that was copied. It is zero if the source has no topic IDs, and a
	// recreated topic is then not detected here.
	if remote == nil || t.SourceID != (id.TopicID{}) && t.SourceID != remote.ID {
		return nil
	}
	return remote
}

// writeAll commits independent commands concurrently, so that they share log entries. Failures go
// to problems, by subject.
func (r *round) writeAll(ctx context.Context, commands map[string][]*statepb.Command) {
	var mu sync.Mutex
	err := zkclient.Each(ctx, slices.Sorted(maps.Keys(commands)), func(ctx context.Context, subject string) error {
		for _, cmd := range commands[subject] {
			if err := r.write(ctx, cmd); err != nil {
				mu.Lock()
				r.problems.check(subject, err)
				mu.Unlock()
				break
			}
		}
		return nil
	})
	r.problems.check("metadata", err)
}
