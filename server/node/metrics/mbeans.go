package metrics

import (
	"context"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/jmxexporter"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// This file feeds package jmxexporter, which serves Kafka's MBeans as the jmx_exporter agent would. Counters
// are kept in Sources.Activity, and gauges are read into a jmxexporter.State at each scrape.

// NewJMXExporter returns the node's replacement for jmx_exporter, or nil if it has none.
func (src *Sources) NewJMXExporter(network machine.Network, log *slog.Logger) *jmxexporter.Exporter {
	if src.Activity == nil {
		return nil
	}
	var listeners []string
	for _, l := range src.Config.BoundListeners() {
		listeners = append(listeners, l.Name)
	}
	c := src.Config.JMXExporter
	return jmxexporter.New(jmxexporter.Config{
		Listen: c.Listen, RulesPath: c.Rules, Version: c.Version, RequestVersions: c.RequestVersions, Listeners: listeners,
		Network: network, Log: log, Activity: src.Activity, Follow: src.followCounters, State: src.mbeanState,
	})
}

// starting reports whether the node's metadata and replicas may still be incomplete.
func (src *Sources) starting() bool {
	select {
	case <-src.Life.Served:
		return false
	default:
		return true
	}
}

// followCounters copies the counters that the admin port also exports, and drops deleted topics.
// To follow a counter is to give the activity recorder its present total.
func (src *Sources) followCounters() {
	if src.starting() {
		return
	}
	a := src.Activity
	for topic, t := range src.Parts.Traffic() {
		a.FollowTopic(topic, activity.MessagesIn, t.Records)
		a.FollowTopic(topic, activity.BytesIn, t.Written)
		a.FollowTopic(topic, activity.BytesOut, t.Read)
		a.FollowTopic(topic, activity.BytesRejected, t.Rejected)
	}
	for topic := range a.Topics.All {
		_, exists := src.Raft.View().Topic(topic)
		if !exists {
			a.Topics.Delete(topic)
		}
	}
	left, joined := src.Parts.ISRChanges()
	a.Events[activity.ISRShrinks].Follow(left)
	a.Events[activity.ISRExpands].Follow(joined)
}

func (src *Sources) mbeanState(ctx context.Context) jmxexporter.State {
	if src.starting() {
		return jmxexporter.State{Starting: true}
	}
	s := jmxexporter.State{
		Serving: src.Life.Serving.Load() && !src.Life.Withdrawn.Load(), ClusterID: src.Raft.View().ClusterID(),
		Controller: src.Peers.IsController(), Groups: map[string]int64{},
	}
	s.Replicas, s.OfflineDirectories = src.Parts.Gauges()
	kafka := src.Ports.Kafka()
	if kafka != nil {
		s.QueuedRequests = int64(kafka.QueuedRequests())
	}
	if s.Controller {
		src.countPartitions(ctx, &s)
		s.Groups = src.groupsByState(ctx)
	}
	return s
}

func (src *Sources) countPartitions(ctx context.Context, s *jmxexporter.State) {
	unserved := map[id.TopicPartition]bool{}
	for _, tp := range src.Health.Unserved(ctx) {
		unserved[tp] = true
	}
	v := src.Raft.View()
	v.Topics(func(t *state.Topic) bool {
		s.Topics++
		v.Partitions(t.Name, func(n int32, p *state.Partition) bool {
			s.Partitions++
			if p.Leader == id.NoBroker || p.MetadataLost || unserved[id.TopicPartition{Topic: t.Name, Partition: n}] {
				s.Offline++
			}
			if p.Leader != id.NoBroker && p.Leader != p.Replicas[0] {
				s.NotPreferred++
			}
			return true
		})
		return true
	})
}

// groupsByState returns nil if the coordinator does not respond.
func (src *Sources) groupsByState(ctx context.Context) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, peers.QueryTimeout)
	defer cancel()
	req := kmsg.NewPtrListGroupsRequest()
	req.Version = 4 // the first with states
	resp, err := src.Coordinator.Ask(ctx, "", acl.Client{}, req)
	list, isList := resp.(*kmsg.ListGroupsResponse)
	if err != nil || !isList || list.ErrorCode != 0 {
		return nil
	}
	counts := map[string]int64{}
	for _, g := range list.Groups {
		counts[g.GroupState]++
	}
	return counts
}
