package kafka

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Each connection counts its use of topics, and reports the counts to Config.Used when it ends and in
// Server.ReportTopicUse. Once a connection has used a topic, a request takes only the connection's lock,
// allocates nothing and reads no clock. Requests from within the process, such as the console's, have no
// connection and are not counted. Followers fetch through the cluster port.

const (
	// maxCallers limits the combinations of client ID and group that a connection counts between two reports.
	maxCallers = 64
	// counterIdleTime is how long a connection keeps a counter that has been reported.
	counterIdleTime = 5 * time.Minute
)

// topicCounters is one connection's use of topics.
type topicCounters struct {
	conn *conn
	// principal is set by the reader before it starts the first request that may use a topic.
	principal string

	// reporting is held until Config.Used has the counts, so that a report cannot overtake an earlier one.
	reporting sync.Mutex

	mu      sync.Mutex
	callers map[caller]*callerCounters
}

// caller is a client ID, with the group that its request names. Both are clipped.
type caller struct{ clientID, group string }

type callerCounters struct {
	topics map[counterKey]*topicCounter

	// An incremental fetch omits idle partitions, so a report takes them from the session.
	session    *fetchSession // nil if there has been no such fetch since the last report
	sessionUse topicuse.Activity
}

type counterKey struct {
	topic        string
	role         topicuse.Role
	acks, format int8
}

type topicCounter struct {
	topicuse.Activity      // its bytes are those since the last report
	changed           bool // since the last report
}

// usesTopics reports whether the handler of an API counts the use of topics.
func usesTopics(key int16) bool {
	switch kmsg.Key(key) {
	case kmsg.Produce, kmsg.Fetch, kmsg.ShareFetch, kmsg.OffsetCommit, kmsg.OffsetFetch:
		return true
	}
	return false
}

// lock locks t and returns the counters of a caller.
func (t *topicCounters) lock(clientID, group string) *callerCounters {
	who := caller{topicuse.Clip(clientID), topicuse.Clip(group)}
	t.mu.Lock()
	if counters := t.callers[who]; counters != nil {
		return counters
	}
	if len(t.callers) >= maxCallers {
		t.mu.Unlock()
		t.report(0)
		t.mu.Lock()
	}
	if t.callers == nil {
		t.callers = map[caller]*callerCounters{}
	}
	if t.callers[who] == nil {
		t.callers[caller{strings.Clone(who.clientID), strings.Clone(who.group)}] = &callerCounters{topics: map[counterKey]*topicCounter{}}
	}
	return t.callers[who]
}

// count ignores a topic that does not exist, which bounds the counters.
func (cc *callerCounters) count(v *state.View, key counterKey, a topicuse.Activity) {
	counter := cc.topics[key]
	if counter == nil {
		topic, ok := v.Topic(key.topic)
		if !ok {
			return
		}
		key.topic = topic.Name // do not retain the request
		counter = &topicCounter{}
		cc.topics[key] = counter
	}
	counter.Add(a)
	counter.changed = true
}

// countProduce counts the authorized items of a Produce request, whether or not they will be appended.
func (c *call) countProduce(v *state.View, items []partition.AppendItem, acks int16) {
	if c.topicUse == nil {
		return
	}
	counters, now := c.topicUse.lock(c.clientID, ""), c.arrived.UnixMilli()
	defer c.topicUse.mu.Unlock()
	for i := range items {
		key := counterKey{items[i].Topic, topicuse.Producer, int8(acks), topicuse.UnknownFormat}
		a := topicuse.At(now, len(items[i].Records))
		if magic, codec, ok := items[i].Encoding(); ok {
			key.format, a.Codecs = magic, 1<<codec
		}
		counters.count(v, key, a)
	}
}

// fetchFormat returns the newest message format that a version of Fetch accepts.
func fetchFormat(version int16) int8 { return int8(min(version/2, topicuse.CurrentFormat)) }

// countFetch counts the authorized items of a fetch. results[i] belongs to items[i], and inSession is nil
// without a session.
func (c *call) countFetch(v *state.View, items []partition.FetchItem, results []partition.FetchResult, inSession *sessionFetch) {
	if c.topicUse == nil {
		return
	}
	counters, now := c.topicUse.lock(c.clientID, ""), c.arrived.UnixMilli()
	defer c.topicUse.mu.Unlock()
	if inSession != nil {
		counters.session, counters.sessionUse = inSession.fetchSession, topicuse.At(now, 0)
	}
	bytes := 0
	for i := range results {
		bytes += len(results[i].Records)
		if file := results[i].File; file != nil {
			bytes += file.Size
		}
		if endsTopic := i+1 == len(results) || items[i+1].Topic != items[i].Topic; endsTopic {
			counters.count(v, counterKey{items[i].Topic, topicuse.Consumer, 0, fetchFormat(c.version)}, topicuse.At(now, bytes))
			bytes = 0
		}
	}
}

// countForGroup counts a request that names a group and a topic that the client may read.
func (c *call) countForGroup(v *state.View, role topicuse.Role, group, topic string, bytes int) {
	if c.topicUse == nil {
		return
	}
	counters := c.topicUse.lock(c.clientID, group)
	defer c.topicUse.mu.Unlock()
	counters.count(v, counterKey{topic, role, 0, topicuse.CurrentFormat}, topicuse.At(c.arrived.UnixMilli(), bytes))
}

// countOffsetFetch links a member to its group even if it never commits. Monitors also fetch offsets, but
// are not members.
func (c *call) countOffsetFetch(v *state.View, req *kmsg.OffsetFetchRequestGroup) {
	isCaller := func(m *state.Member) bool { return m.Client == c.clientID && m.Host == c.host }
	if g, ok := v.Group(req.Group); !ok || !slices.ContainsFunc(g.Members, isCaller) {
		return
	}
	for i := range req.Topics {
		name := req.Topics[i].Topic
		if name == "" {
			name = nameOfTopic(v, req.Topics[i].TopicID)
		}
		c.countForGroup(v, topicuse.GroupOffsets, req.Group, name, 0)
	}
}

// nameOfTopic returns "" for an unknown ID.
func nameOfTopic(v *state.View, topic id.TopicID) string {
	if t, ok := v.TopicByID(topic); ok {
		return t.Name
	}
	return ""
}

// ReportTopicUse passes what the open connections have counted to Config.Used.
func (s *Server) ReportTopicUse() {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		c.topicUse.report(counterIdleTime)
	}
}

// report passes the changed counters to Config.Used, and drops those that have been idle for keep.
func (t *topicCounters) report(keep time.Duration) {
	t.reporting.Lock()
	defer t.reporting.Unlock()
	srv := t.conn.srv
	v := srv.deps.Views.View()
	var uses []topicuse.Use
	for who, changes := range t.takeChanges(keep) {
		if changes.session != nil {
			for _, topic := range srv.handlers.partitionHandlers.sessions.idleTopics(v, changes.session) {
				changes.count(v, counterKey{topic, topicuse.Consumer, 0, topicuse.CurrentFormat}, changes.sessionUse)
			}
		}
		key := topicuse.Key{Client: topicuse.ClientName(who.clientID), Group: topicuse.Name(who.group), Principal: t.principal, Host: t.conn.host}
		if software := t.conn.software.Load(); software != nil {
			key.Library = topicuse.Name(software.String())
		}
		for k, counter := range changes.topics {
			if topic, ok := usedTopic(v, k.topic); ok {
				key.Topic, key.TopicID, key.Role, key.Acks, key.Format = topic.Name, topic.ID, k.role, k.acks, k.format
				uses = append(uses, topicuse.Use{Key: key, Activity: counter.Activity})
			}
		}
	}
	if len(uses) > 0 && srv.cfg.Used != nil {
		srv.cfg.Used(uses)
	}
}

// usedTopic returns the topic with a name or, because it may be undeleted, the one that had the name last.
func usedTopic(v *state.View, name string) (*state.Topic, bool) {
	if topic, exists := v.Topic(name); exists {
		return topic, true
	}
	var last *state.DeletedTopic
	for _, d := range v.DeletedTopics() {
		isLater := last == nil || d.DeletedMs > last.DeletedMs
		if d.Topic.Name == name && isLater {
			last = d
		}
	}
	if last == nil {
		return nil, false
	}
	return &last.Topic, true
}

// takeChanges returns copies of the counters that have changed since its last call.
func (t *topicCounters) takeChanges(keep time.Duration) map[caller]*callerCounters {
	expired := time.Now().Add(-keep).UnixMilli()
	changes := map[caller]*callerCounters{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for who, counters := range t.callers {
		changed := &callerCounters{map[counterKey]*topicCounter{}, counters.session, counters.sessionUse}
		for key, counter := range counters.topics {
			if counter.changed {
				changed.topics[key] = new(*counter)
				counter.changed, counter.Bytes = false, topicuse.Meter{}
			}
			if counter.Last <= expired {
				delete(counters.topics, key)
			}
		}
		if len(changed.topics) > 0 || changed.session != nil {
			changes[who] = changed
		}
		if len(counters.topics) == 0 && counters.sessionUse.Last <= expired {
			delete(t.callers, who)
		}
		counters.session = nil
	}
	return changes
}

// idleTopics returns the topics in which a session has idle partitions. Such a partition has been authorized.
func (fs *fetchSessions) idleTopics(v *state.View, s *fetchSession) (names []string) {
	topics := map[topicKey]bool{}
	fs.mu.Lock()
	for _, p := range s.index {
		if p.idle {
			topics[p.topic] = true
		}
	}
	fs.mu.Unlock()
	for topic := range topics {
		if s.byID {
			topic.name = nameOfTopic(v, topic.id)
		}
		names = append(names, topic.name)
	}
	return names
}
