package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file reads the committed offsets of the source cluster. A group ID has two sides there: the Kafka side is its
// offsets at the group coordinator, and the ZooKeeper side is its znodes under /consumers.
//
// Groups go by the names that they have in the metadata (state.GroupName). Only requests and responses have their IDs.

// ErrGroupDenied means that the mirror may not read a group's offsets.
var ErrGroupDenied = errors.New("grant the mirror the Describe permission on the group, or add it to --exclude-groups")

// defaultGroup has the empty ID, with which Java consumers before 2.2 commit unless they set group.id.
var defaultGroup = state.GroupName("")

// OffsetQuery selects committed offsets.
type OffsetQuery struct {
	Topics map[string]bool
	Wants  func(group string) bool
	Names  []string // possible groups, in case the source does not list them
}

// Group holds the offsets of a group at the source.
type Group struct {
	Offsets     map[id.TopicPartition]Offset // the higher one, if both sides have a partition
	Share       bool
	InZooKeeper bool

	// KafkaSide and ZooKeeperSide have the offsets that each kind of consumer finds.
	KafkaSide, ZooKeeperSide map[id.TopicPartition]Offset
	// Separate means that the two sides are independent, and use a common topic or may do so later.
	Separate bool
	// KafkaOnly means that a barnabas source knows that the group has never used ZooKeeper.
	KafkaOnly bool
	// NonMemberWrites has the offsets that a job may have written to the znodes. Except in the shared groups of
	// a barnabas source, the writers are unknown, so it has the whole ZooKeeper side.
	NonMemberWrites map[id.TopicPartition]int64
}

// Offset is a committed offset, or a share group's start offset.
type Offset struct {
	Offset   int64
	Metadata string
}

// listedGroup is a group to ask the brokers about.
type listedGroup struct {
	coordinator int32 // -1: unknown
	share       bool
	hadMembers  bool // of the Kafka protocol
	separate    bool // known only of a barnabas source
	kafkaOnly   bool // likewise: it has never used ZooKeeper
}

// offsetReader has the state of one pass over the source. Groups are fetched concurrently, so those requests
// change only the fields below mu.
type offsetReader struct {
	*Cluster
	query  OffsetQuery
	listed map[string]listedGroup
	index  id.Index                           // of a barnabas source's metadata, in the last response
	znodes map[string]kafkameta.ZooKeeperSide // by group
	// inZooKeeper has the groups with a directory in /consumers.
	inZooKeeper map[string]bool
	// spansIndexes means that the groups were read in several requests, so index does not hold for all.
	spansIndexes bool

	mu       sync.Mutex
	groups   map[string]*Group
	failures map[string]error // by subject, such as "group NAME" or "broker ID"
}

// Offsets reads committed offsets from the brokers and from ZooKeeper. It also returns what could
// not be read, by subject.
func (c *Cluster) Offsets(ctx context.Context, q OffsetQuery) (map[string]*Group, map[string]error) {
	r := c.readOffsets(ctx, q)
	return r.groups, r.failures
}

// OffsetsAt is Offsets. If the source can read all groups at one metadata index it also returns
// that, otherwise 0.
func (c *Cluster) OffsetsAt(ctx context.Context, q OffsetQuery) (map[string]*Group, id.Index, map[string]error) {
	for attempt := 1; ; attempt++ {
		r := c.readOffsets(ctx, q)
		index := r.index // listAll may raise it
		if index == 0 || r.spansIndexes {
			return r.groups, 0, r.failures
		}
		// A group that first committed between the list and the fetch would be missing.
		known := len(r.listed)
		if r.listAll(ctx) && len(r.listed) == known {
			return r.groups, index, r.failures
		}
		if attempt == 3 {
			return r.groups, 0, r.failures
		}
	}
}

// MayHideGroups reports whether the source lists only the groups that the mirror may describe.
func (c *Cluster) MayHideGroups(ctx context.Context) bool {
	if c.client.MaxVersion(kmsg.DescribeACLs) < 0 { // such releases reject the whole listing
		return false
	}
	// This request needs the same permission as a complete listing, and reports its absence.
	req := &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeCluster, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationDescribe, PermissionType: kmsg.ACLPermissionTypeAny}
	resp, err := req.RequestWith(ctx, c.client.kafka)
	return err == nil && resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code
}

func (c *Cluster) readOffsets(ctx context.Context, q OffsetQuery) *offsetReader {
	r := &offsetReader{
		Cluster:     c,
		query:       q,
		listed:      map[string]listedGroup{},
		inZooKeeper: map[string]bool{},
		groups:      map[string]*Group{},
		failures:    map[string]error{},
	}
	for _, name := range q.Names {
		r.guess(name)
	}
	r.guess(defaultGroup)
	if c.client.mirror.ZooKeeper != "" {
		r.check("ZooKeeper", r.readZnodes(ctx))
	}
	listedAll := r.listAll(ctx)
	// These come first, so that they are not later than the index at which the others are read.
	r.check("groups", r.fetchSeparateSides(ctx))
	var separately, together []string
	for name, g := range r.listed {
		if r.index > 0 && !g.share {
			together = append(together, name)
		} else {
			separately = append(separately, name)
		}
	}
	for _, name := range q.Names {
		if _, listed := r.listed[name]; !listed && q.Wants(name) {
			separately = append(separately, name)
		}
	}
	err := zkclient.Each(ctx, separately, func(ctx context.Context, name string) error {
		r.check("group "+name, r.fetch(ctx, name))
		return nil
	})
	if err == nil && len(together) > 0 {
		err = r.fetchInRequests(ctx, together)
	}
	if err == nil {
		err = r.findSeparate(ctx)
	}
	r.check("groups", err)
	if r.failures["groups"] != nil {
		r.groups = nil
	}
	// A group that has moved to Kafka's storage must not fall back to its old znodes because its
	// coordinator failed.
	maps.DeleteFunc(r.groups, func(name string, _ *Group) bool {
		_, listed := r.listed[name]
		fetchFailed := r.failures["group "+name] != nil
		mayBeOnFailedBroker := !listed && !listedAll
		return fetchFailed || mayBeOnFailedBroker
	})
	return r
}

// listAll reports whether every broker listed its groups.
func (r *offsetReader) listAll(ctx context.Context) bool {
	complete := true
	if r.client.MaxVersion(kmsg.ListGroups) >= 0 {
		for _, broker := range r.brokers {
			err := r.list(ctx, broker)
			r.check(fmt.Sprint("broker ", broker), err)
			complete = complete && err == nil
		}
	}
	return complete
}

// fetchTogether reads groups in one request. A barnabas source has one coordinator for all.
func (r *offsetReader) fetchTogether(ctx context.Context, names []string) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, name := range names {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: state.GroupID(name), MemberEpoch: -1})
	}
	resp, err := req.RequestWith(ctx, r.client.Broker(r.listed[names[0]].coordinator))
	if err != nil {
		return err
	}
	r.index = cmp.Or(kafkaext.Index(&resp.UnknownTags), r.index) // absent if every group was denied
	for _, g := range resp.Groups {
		r.check("group "+state.GroupName(g.Group), r.addGroup(g))
	}
	return nil
}

// checkUnlisted distinguishes a group that is hidden from one that does not exist. Any broker
// authorizes a request before it checks that it is the coordinator.
func (r *offsetReader) checkUnlisted(ctx context.Context, name string) error {
	if len(r.brokers) > 0 && r.client.MaxVersion(kmsg.OffsetFetch) >= 2 {
		if err := r.fetchCommitted(ctx, name, r.client.Broker(r.brokers[0])); errors.Is(err, ErrGroupDenied) {
			return err
		}
	}
	return nil
}

// check records a failure, unless err is nil.
func (r *offsetReader) check(subject string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.failures[subject] = err
	}
}

// add records an offset from Kafka's group coordinator.
func (r *offsetReader) add(group, topic string, partition int32, offset int64, metadata *string) {
	kafkaSide := func(g *Group) map[id.TopicPartition]Offset { return g.KafkaSide }
	r.addTo(kafkaSide, group, id.TopicPartition{Topic: topic, Partition: partition}, Offset{offset, *cmp.Or(metadata, new(""))})
}

func (r *offsetReader) addZnode(group, topic string, partition int32, offset int64) {
	zooKeeperSide := func(g *Group) map[id.TopicPartition]Offset { return g.ZooKeeperSide }
	r.addTo(zooKeeperSide, group, id.TopicPartition{Topic: topic, Partition: partition}, Offset{Offset: offset})
	r.addNonMemberWrite(group, id.TopicPartition{Topic: topic, Partition: partition}, offset)
}

func (r *offsetReader) addNonMemberWrite(group string, tp id.TopicPartition, offset int64) {
	if offset < 0 || !r.query.Topics[tp.Topic] {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.group(group).NonMemberWrites[tp] = offset
}

func (r *offsetReader) addTo(side func(*Group) map[id.TopicPartition]Offset, group string, tp id.TopicPartition, o Offset) {
	if o.Offset < 0 || !r.query.Topics[tp.Topic] {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.group(group)
	side(g)[tp] = o
	if o.Offset >= g.Offsets[tp].Offset {
		g.Offsets[tp] = o
	}
}

// group returns a group, which it adds if necessary. Concurrent callers must hold mu.
func (r *offsetReader) group(name string) *Group {
	if r.groups[name] == nil {
		r.groups[name] = &Group{Offsets: map[id.TopicPartition]Offset{}, Share: r.listed[name].share,
			KafkaSide: map[id.TopicPartition]Offset{}, ZooKeeperSide: map[id.TopicPartition]Offset{},
			NonMemberWrites: map[id.TopicPartition]int64{}}
	}
	return r.groups[name]
}

// guess notes a group that an old broker may not list. Without an offsets topic there is none, and
// asking would create that topic.
func (r *offsetReader) guess(name string) {
	if r.client.MaxVersion(kmsg.OffsetFetch) < 2 && r.hasOffsetsTopic && r.query.Wants(name) {
		r.listed[name] = listedGroup{coordinator: -1}
	}
}

func (r *offsetReader) readZnodes(ctx context.Context) error {
	var listedIDs sync.Map // the paths of the ids znodes, which are not read because they may have an ACL
	parsed, err := r.ReadZooKeeper(ctx, func(path string) bool {
		p := strings.Split(path[1:], "/") // consumers/GROUP/DIRECTORY/...
		switch {
		case p[0] != "consumers":
			return false
		case len(p) > 1 && !r.wantsZnodes(path):
			return false
		case len(p) < 3:
			return true
		case p[2] == "ids":
			listedIDs.Store(path, nil)
		}
		return p[2] == "offsets" && (len(p) < 4 || r.query.Topics[p[3]])
	})
	if err != nil {
		return err
	}
	for path := range listedIDs.Range {
		parsed.Znodes[path.(string)] = zkclient.Node{}
	}
	for path := range parsed.Znodes {
		p := state.ParsePath(path)
		if p.Group == "" { // /consumers itself
			continue
		}
		if p.Kind != state.PathOffset {
			r.guess(p.Group)
			r.inZooKeeper[p.Group] = true
		} else if o, ok := parsed.ZnodeOffset(p.Group, p.Topic, p.Partition); ok {
			r.addZnode(p.Group, p.Topic, p.Partition, int64(o.Offset))
		}
	}
	for _, g := range r.groups {
		g.InZooKeeper = true
	}
	r.znodes = parsed.ZooKeeperSides()
	return nil
}

// wantsZnodes reports whether path belongs to a group that the query selects.
func (r *offsetReader) wantsZnodes(path string) bool {
	group := state.ParsePath(path).Group
	return group != "" && r.query.Wants(group)
}

func (r *offsetReader) list(ctx context.Context, broker int32) error {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, r.client.Broker(broker))
	if err != nil {
		return err
	}
	r.index = max(r.index, kafkaext.Index(&resp.UnknownTags))
	for _, g := range resp.Groups {
		if name := state.GroupName(g.Group); r.query.Wants(name) {
			r.listed[name] = listedGroup{coordinator: broker, share: g.ProtocolType == "share",
				hadMembers: g.ProtocolType == "consumer", separate: kafkaext.IsSeparate(&g.UnknownTags),
				kafkaOnly: kafkaext.IsKafkaOnly(&g.UnknownTags)}
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// fetch reads one group's offsets. An old broker denies the default group whether or not it exists, so that is a
// failure only if the query names the group or a broker lists it.
func (r *offsetReader) fetch(ctx context.Context, name string) error {
	err := r.fetchAtCoordinator(ctx, name)
	onlyGuessed := name == defaultGroup && r.listed[name].coordinator < 0 && !slices.Contains(r.query.Names, name)
	if onlyGuessed && errors.Is(err, ErrGroupDenied) {
		return nil
	}
	return err
}

func (r *offsetReader) fetchAtCoordinator(ctx context.Context, name string) error {
	g, listed := r.listed[name]
	if !listed {
		return r.checkUnlisted(ctx, name)
	}
	if g.coordinator < 0 {
		resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: state.GroupID(name)}).RequestWith(ctx, r.client.kafka)
		if err != nil {
			return err
		}
		if resp.ErrorCode == kerr.GroupAuthorizationFailed.Code {
			return ErrGroupDenied
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		g.coordinator = resp.NodeID
	}
	if g.share {
		return r.fetchShare(ctx, name, r.client.Broker(g.coordinator))
	}
	return r.fetchCommitted(ctx, name, r.client.Broker(g.coordinator))
}

func (r *offsetReader) fetchCommitted(ctx context.Context, name string, coordinator kmsg.Requestor) error {
	groupID := state.GroupID(name)
	req := &kmsg.OffsetFetchRequest{Group: groupID, Groups: []kmsg.OffsetFetchRequestGroup{{Group: groupID, MemberEpoch: -1}}}
	if r.client.MaxVersion(kmsg.OffsetFetch) < 2 { // cannot ask for all topics
		req.Topics = r.allPartitions()
	}
	resp, err := req.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	err = offsetError(resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, offsetError(p.ErrorCode))
			r.add(name, t.Topic, p.Partition, p.Offset, p.Metadata)
		}
	}
	for _, g := range resp.Groups {
		err = cmp.Or(err, r.addGroup(g))
	}
	return err
}

func (r *offsetReader) allPartitions() (topics []kmsg.OffsetFetchRequestTopic) {
	for topic := range r.query.Topics {
		t := kmsg.OffsetFetchRequestTopic{Topic: topic}
		for n := range r.Topics[topic].Leaders {
			t.Partitions = append(t.Partitions, int32(n))
		}
		topics = append(topics, t)
	}
	return topics
}

func (r *offsetReader) addGroup(g kmsg.OffsetFetchResponseGroup) error {
	err := offsetError(g.ErrorCode)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, offsetError(p.ErrorCode))
			name, topic := state.GroupName(g.Group), cmp.Or(t.Topic, r.names[t.TopicID])
			r.add(name, topic, p.Partition, p.Offset, p.Metadata)
			if written, exists := kafkaext.NonMemberWrite(&p.UnknownTags); exists {
				r.addNonMemberWrite(name, id.TopicPartition{Topic: topic, Partition: p.Partition}, written)
			}
		}
	}
	return err
}

func (r *offsetReader) fetchShare(ctx context.Context, name string, coordinator kmsg.Requestor) error {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: state.GroupID(name)}}}
	resp, err := req.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		err = cmp.Or(err, offsetError(g.ErrorCode))
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, offsetError(p.ErrorCode))
				if p.ErrorCode == 0 {
					r.add(name, t.Topic, p.Partition, p.StartOffset, nil)
				}
			}
		}
	}
	return err
}

// offsetError ignores the codes that mean "no offset".
func offsetError(code int16) error {
	switch code {
	case kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code, kerr.GroupIDNotFound.Code:
		return nil
	case kerr.GroupAuthorizationFailed.Code:
		return ErrGroupDenied
	}
	return kerr.ErrorForCode(code)
}
