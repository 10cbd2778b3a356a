// Package subscription resolves the subscriptions of Kafka-protocol members to topics. The package is
// deterministic: it does no I/O and reads no clock.
//
// Members with equal subscriptions share one result, which is computed again only after the topics
// or the ACLs have changed. Assignors and mixed groups both use it, so neither can act on a topic
// that is hidden from the member.
package subscription

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Topics is a resolved subscription. It must not be modified.
type Topics struct {
	// IDs are the subscribed topics that exist and that the member may describe, sorted.
	IDs []id.TopicID
	// Names are those topics and all others that the member names, sorted.
	Names []string
	// Malformed means that a classic member's metadata is unreadable, so it may name any topic.
	Malformed bool
}

// Resolver notices changes of topics and ACLs on behalf of all groups, so that no Cache keeps an old
// version of the metadata in memory.
type Resolver struct {
	topics  state.TopicsVersion
	acls    id.Index
	version uint64 // counts their changes
}

// Cache holds the resolved subscriptions of one group. The zero value is empty.
type Cache struct {
	byIdentity map[identity]*entry
	byContent  map[[sha256.Size]byte]*entry
	calls      uint64 // of Resolve
	readers    *Readers
}

// identity recognizes a member's subscription without reading its topics. A member's slices are
// immutable, and survive the updates that do not replace them.
type identity struct {
	topics           *string
	count            int
	protocols        *state.GroupProtocol
	regex, principal string
}

// entry is one distinct subscription.
type entry struct {
	named     []string // sorted
	regex     string
	malformed bool

	topics  *Topics
	who     acl.Client // whose ACLs topics reflects
	version uint64     // Resolver.version when topics was computed
	call    uint64     // Cache.calls when it was last returned
}

// Resolve returns the topics of each member. Members with the same subscription and principal get
// the same pointer, and the ACLs for the first one's host apply to all of them. Kafka likewise uses
// one member's permissions for all with the same regex.
func (r *Resolver) Resolve(v *state.View, sight core.Sight, cache *Cache, members []*state.Member) []*Topics {
	if r.topics != v.TopicsVersion() || r.acls != v.ACLs() {
		r.topics, r.acls, r.version = v.TopicsVersion(), v.ACLs(), r.version+1
	}
	cache.calls++
	resolved := make([]*Topics, len(members))
	for i, m := range members {
		e := cache.entryOf(m)
		if e.call != cache.calls {
			e.call = cache.calls
			who := acl.Client{Principal: m.Principal}
			if who.Principal != "" {
				who.Host = m.Host
			}
			if e.topics == nil || e.version != r.version || e.who != who {
				e.topics, e.version, e.who = e.resolve(v, sight.Of(v, who)), r.version, who
			}
		}
		resolved[i] = e.topics
	}
	return resolved
}

func (e *entry) resolve(v *state.View, sees func(topic string) bool) *Topics {
	t := &Topics{Names: e.named, Malformed: e.malformed}
	for _, name := range e.named {
		if topic, ok := v.Topic(name); ok && sees(name) {
			t.IDs = append(t.IDs, topic.ID)
		}
	}
	if filter, err := topicfilter.Compile(e.regex); e.regex != "" && err == nil {
		t.Names = slices.Clone(e.named)
		v.Topics(func(topic *state.Topic) bool {
			if sees(topic.Name) && filter.Match(topic.Name) { // in this order, so that timing does not leak hidden topics
				t.IDs, t.Names = append(t.IDs, topic.ID), append(t.Names, topic.Name)
			}
			return true
		})
		slices.Sort(t.Names)
		t.Names = slices.Compact(t.Names)
	}
	slices.SortFunc(t.IDs, state.CompareTopicIDs)
	t.IDs = slices.Compact(t.IDs)
	return t
}

// Trim empties the cache if it remembers more than limit subscriptions, which include outdated ones.
func (c *Cache) Trim(limit int) {
	if len(c.byIdentity) > limit {
		*c = Cache{}
	}
}

func (c *Cache) entryOf(m *state.Member) *entry {
	key, named := identity{principal: m.Principal}, []string(nil)
	switch {
	case m.Consumer != nil:
		named, key.regex = m.Consumer.Topics, m.Consumer.Regex
	case m.Share != nil:
		named = m.Share.Topics
	case len(m.Protocols) > 0:
		key.protocols = &m.Protocols[0]
	}
	key.count = len(named)
	if key.count > 0 {
		key.topics = &named[0]
	}
	if e := c.byIdentity[key]; e != nil {
		return e
	}
	e := &entry{named: named, regex: key.regex}
	if key.protocols != nil {
		e.named, e.malformed = classicTopics(m.Protocols)
	}
	if c.byIdentity == nil {
		c.byIdentity, c.byContent = map[identity]*entry{}, map[[sha256.Size]byte]*entry{}
	}
	content := e.digest(m.Principal)
	if c.byContent[content] == nil {
		c.byContent[content] = e
	}
	c.byIdentity[key] = c.byContent[content]
	return c.byContent[content]
}

func classicTopics(protocols []state.GroupProtocol) (topics []string, malformed bool) {
	for _, p := range protocols {
		names, ok := p.SubscribedTopics()
		topics, malformed = append(topics, names...), malformed || !ok
	}
	slices.Sort(topics)
	return slices.Compact(topics), malformed
}

func (e *entry) digest(principal string) [sha256.Size]byte {
	size := 1 + len(principal) + len(e.regex)
	for _, name := range e.named {
		size += len(name) + 1
	}
	text := make([]byte, 1, size+2*binary.MaxVarintLen32)
	if e.malformed {
		text[0] = 1
	}
	text = appendString(appendString(text, principal), e.regex)
	for _, name := range e.named {
		text = appendString(text, name)
	}
	return sha256.Sum256(text)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Readers counts the members that read each topic. It must not be modified.
type Readers struct {
	ByTopic map[string]int
	Digest  string // of ByTopic

	members map[*Topics]int
}

// Readers counts the result of Resolve for v. It returns the previous count if that is still right.
func (c *Cache) Readers(v *state.View, resolved []*Topics) *Readers {
	members := map[*Topics]int{}
	for _, t := range resolved {
		members[t]++
	}
	if c.readers != nil && maps.Equal(c.readers.members, members) {
		return c.readers
	}
	byTopic := map[string]int{}
	for t, n := range members {
		for _, topicID := range t.IDs {
			topic, _ := v.TopicByID(topicID)
			byTopic[topic.Name] += n
		}
	}
	c.readers = &Readers{ByTopic: byTopic, Digest: Digest(byTopic), members: members}
	return c.readers
}

// Digest hashes a count for each topic.
func Digest(byTopic map[string]int) string {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		text = binary.AppendUvarint(appendString(text, name), uint64(byTopic[name]))
	}
	sum := sha256.Sum256(text)
	return string(sum[:])
}

// Same is slices.Equal, in constant time for a member's own, unchanged list of topics.
func Same(a, b []string) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}
