package source

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file finds the groups whose ZooKeeper and Kafka sides a copy must keep separate. A barnabas source
// names them. For Kafka they follow from the offsets and members of both sides.

// fetchFromZooKeeper is OffsetFetch in the one version that reads znodes.
type fetchFromZooKeeper struct{ *kmsg.OffsetFetchRequest }

func (fetchFromZooKeeper) MaxVersion() int16 { return 0 }

// fetchSeparateSides reads the ZooKeeper side of a barnabas source's separate groups.
func (r *offsetReader) fetchSeparateSides(ctx context.Context) error {
	var names []string
	for name, g := range r.listed {
		if g.separate {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	partitions := r.allPartitions()
	return zkclient.Each(ctx, names, func(ctx context.Context, name string) error {
		r.check("group "+name, r.fetchZooKeeperSide(ctx, name, partitions))
		return nil
	})
}

func (r *offsetReader) fetchZooKeeperSide(ctx context.Context, name string, partitions []kmsg.OffsetFetchRequestTopic) error {
	req := &kmsg.OffsetFetchRequest{Group: state.GroupID(name), Topics: partitions}
	resp, err := r.client.Broker(r.listed[name].coordinator).Request(ctx, fetchFromZooKeeper{req})
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.OffsetFetchResponse).Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, offsetError(p.ErrorCode))
			r.addZnode(name, t.Topic, p.Partition, p.Offset)
		}
	}
	return err
}

// findSeparate sets Group.Separate, once all offsets have been read.
func (r *offsetReader) findSeparate(ctx context.Context) error {
	// Only a barnabas source has an index, and its listing has named the separate groups.
	if r.index > 0 {
		for name, g := range r.groups {
			g.Separate = r.listed[name].separate
			g.KafkaOnly = r.listed[name].kafkaOnly
			if !g.Separate {
				g.ZooKeeperSide = g.sharedZnodes()
			}
		}
		return nil
	}
	err := r.readLiveConsumers(ctx)
	if err != nil {
		return err
	}
	var undecided []string
	for name, side := range r.znodes {
		var topics []string
		if g := r.groups[name]; g != nil {
			for tp := range g.KafkaSide {
				topics = append(topics, tp.Topic)
			}
		}
		hadMembers := r.listed[name].hadMembers
		switch {
		// The group has offset znodes, but has never had ZooKeeper-based consumers, so a job writes them itself.
		case side.BelongsToJob(func(topic string) bool { return r.query.Topics[topic] }):
			r.group(name).Separate = true
			// The Kafka side has offsets in a topic that the ZooKeeper side uses too.
		case side.Overlaps(topics, hadMembers):
			r.group(name).Separate = true
		// A Kafka-protocol member may read such a topic without having committed yet.
		case hadMembers:
			undecided = append(undecided, name)
		}
	}
	return zkclient.Each(ctx, undecided, func(ctx context.Context, name string) error {
		r.check("group "+name, r.compareMembers(ctx, name))
		return nil
	})
}

// sharedZnodes returns what non-members read in the znodes of a barnabas source's group with shared sides.
func (g *Group) sharedZnodes() map[id.TopicPartition]Offset {
	znodes := maps.Clone(g.KafkaSide)
	for tp, written := range g.NonMemberWrites {
		if written < znodes[tp].Offset {
			znodes[tp] = Offset{Offset: written}
		}
	}
	return znodes
}

// readLiveConsumers adds the topics that ZooKeeper-based consumers read to their groups' sides. That takes a
// request for each consumer, so it covers only groups that have had Kafka-protocol members too.
func (r *offsetReader) readLiveConsumers(ctx context.Context) error {
	both := maps.Clone(r.inZooKeeper)
	maps.DeleteFunc(both, func(name string, _ bool) bool { return !r.listed[name].hadMembers })
	if len(both) == 0 {
		return nil
	}
	parsed, err := r.ReadZooKeeper(ctx, func(path string) bool {
		p := strings.Split(path[1:], "/") // consumers/GROUP/DIRECTORY/...
		switch {
		case p[0] != "consumers":
			return false
		case len(p) > 1 && !both[state.ParsePath(path).Group]:
			return false
		case len(p) > 2 && p[2] == "offsets":
			return len(p) < 4 || r.query.Topics[p[3]]
		}
		return len(p) < 5 // the owners' directories suffice to show which topics a filter matches
	})
	if err != nil {
		return err
	}
	maps.Copy(r.znodes, parsed.ZooKeeperSides())
	return nil
}

// compareMembers marks a group as separate if a Kafka-protocol member reads a topic of its ZooKeeper side.
func (r *offsetReader) compareMembers(ctx context.Context, name string) error {
	req := &kmsg.DescribeGroupsRequest{Groups: []string{state.GroupID(name)}}
	resp, err := req.RequestWith(ctx, r.client.Broker(r.listed[name].coordinator))
	if err != nil {
		return err
	}
	var topics []string
	for _, g := range resp.Groups {
		err = cmp.Or(err, offsetError(g.ErrorCode))
		for _, m := range g.Members {
			topics = append(topics, kafkameta.SubscribedTopics(m.ProtocolMetadata)...)
		}
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool { return !r.query.Topics[topic] })
	if r.znodes[name].Overlaps(topics, true) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.group(name).Separate = true
	}
	return err
}
