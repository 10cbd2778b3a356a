package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// When this cluster is the source of another cluster's mirror, its responses about groups carry extra tagged fields,
// which package kafkaext defines. The comparison of a copy and the reset of offsets get them too (kafkaext.IsReader).

// tagForMirror adds the metadata index at which a response was read.
func tagForMirror(c *call, v *state.View, tags *kmsg.Tags) {
	if kafkaext.IsReader(c.clientID) {
		kafkaext.SetIndex(tags, v.Index())
	}
}

// tagGroupsForMirror also shows a mirror which groups have a ZooKeeper side that it must read separately, and
// which have none.
func tagGroupsForMirror(c *call, v *state.View, resp *kmsg.ListGroupsResponse) {
	if !kafkaext.IsReader(c.clientID) {
		return
	}
	tagForMirror(c, v, &resp.UnknownTags)
	listed := map[string]bool{}
	for _, g := range resp.Groups {
		listed[g.Group] = true
	}
	for g := range v.Groups {
		if !listed[g.Name] && v.SidesSeparateInUse(g.Name) { // it has no Kafka side
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.Name})
		}
	}
	for i, g := range resp.Groups {
		switch {
		case v.SidesSeparateInUse(g.Group):
			kafkaext.SetSeparate(&resp.Groups[i].UnknownTags)
		case !v.UsesZooKeeper(g.Group):
			kafkaext.SetKafkaOnly(&resp.Groups[i].UnknownTags)
		}
	}
}

// tagNonMemberWrites shows a mirror or a reset which offsets of a group limit what non-members read. Those
// are clients that read or write a group's offset znodes without being its consumers.
func tagNonMemberWrites(c *call, v *state.View, g *kmsg.OffsetFetchResponseGroup) {
	if !kafkaext.IsReader(c.clientID) {
		return
	}
	for _, t := range g.Topics {
		for i, p := range t.Partitions {
			o, committed := v.Offset(g.Group, t.Topic, p.Partition)
			if !committed {
				continue
			}
			if written, exists := o.NonMemberWrite(); exists {
				kafkaext.SetNonMemberWrite(&t.Partitions[i].UnknownTags, written)
			}
		}
	}
}
