package ztree

import (
	"slices"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Events appends the znode events for one log entry's changes, in order, and the sessions that
// ended or were reattached. v is the view after the entry.
//
// Change.Partition is the number of partitions of a deleted topic, and the first new partition of a grown one.
// Change.Following counts further consecutive partitions whose offsets were deleted. NoZnode marks an offset that
// ZooKeeper clients do not see.
func Events(v *state.View, changes []state.Change, events []Event, sessions []id.SessionID) ([]Event, []id.SessionID) {
	expected := len(changes)
	for i := range changes {
		expected += int(changes[i].Following)
		if changes[i].Kind == state.TopicDeleted {
			expected += 2*int(changes[i].Partition) + 1
		}
	}
	events = slices.Grow(events, expected) // a topic's deletion can have a million events
	for i := range changes {
		c := &changes[i]
		switch c.Kind {
		case state.ZnodeCreated:
			events = append(events, Event{Path: c.Path, Type: Created})
		case state.ZnodeDeleted:
			events = append(events, Event{Path: c.Path, Type: Deleted})
			if s, ok := left(c); ok {
				events = append(events, Event{Type: Left, Session: s})
			}
		case state.ZnodeData:
			events = append(events, Event{Path: c.Path, Type: Changed})
		case state.TopicCreated:
			events = topicCreated(v, c.Topic, events)
		case state.TopicDeleted:
			events = topicDeleted(c.Topic, c.Partition, events)
		case state.TopicGrown:
			events = append(events, Event{Path: topicsDir + c.Topic, Type: Changed})
			if t, ok := v.Topic(c.Topic); ok {
				events = partitionsCreated(c.Topic, c.Partition, t.Partitions, events)
			}
		case state.PartitionChanged:
			events = append(events, Event{Path: partitionPath(c.Topic, c.Partition) + "/state", Type: Changed})
		case state.ConfigCreated:
			events = configEvent(c, Created, events)
		case state.ConfigDeleted:
			events = configEvent(c, Deleted, events)
		case state.ConfigData:
			events = configEvent(c, Changed, events)
		case state.BrokerShown:
			events = append(events, Event{Path: brokerPath(c.Broker), Type: Created})
		case state.BrokerHidden:
			events = append(events, Event{Path: brokerPath(c.Broker), Type: Deleted})
		case state.OffsetCreated:
			events = append(events, Event{Path: offsetPath(c), Type: Created})
		case state.OffsetChanged:
			if !c.NoZnode {
				events = append(events, Event{Path: offsetPath(c), Type: Changed})
			}
		case state.OffsetDeleted:
			if c.NoZnode {
				continue
			}
			dir := state.GroupDir(c.Group) + "/offsets/" + c.Topic + "/"
			for n := range c.Following + 1 {
				events = append(events, Event{Path: dir + strconv.Itoa(int(c.Partition+n)), Type: Deleted})
			}
		case state.GenerationShown:
			events = append(events, Event{Path: c.Path, Type: Shown, Group: c.Group})
		case state.SessionEnded, state.SessionAttached:
			sessions = append(sessions, c.Session)
		case state.SessionCreated, state.BrokerRegistered, state.BrokerFenced, state.BrokerUnregistered, state.ControllerChanged:
			// These have no znode, or come with a separate change that covers it.
		}
	}
	return events, sessions
}

func partitionPath(topic string, p int32) string {
	return topicsDir + topic + "/partitions/" + strconv.Itoa(int(p))
}

func configEvent(c *state.Change, typ EventType, events []Event) []Event {
	path := configZnode(c.Type, c.Name)
	if path == "" {
		return events
	}
	if c.Type == "users" && typ != Changed { // the clients directory is created and deleted with its user
		clients := Event{Path: path + clientsDir, Type: typ}
		if typ == Created {
			return append(events, Event{Path: path, Type: typ}, clients)
		}
		events = append(events, clients)
	}
	return append(events, Event{Path: path, Type: typ})
}

func brokerPath(b id.BrokerID) string { return idsDir + strconv.Itoa(int(b)) }

func offsetPath(c *state.Change) string {
	return state.GroupDir(c.Group) + "/offsets/" + c.Topic + "/" + strconv.Itoa(int(c.Partition))
}

func topicCreated(v *state.View, topic string, events []Event) []Event {
	events = append(events,
		Event{Path: topicsDir + topic, Type: Created},
		Event{Path: topicsDir + topic + "/partitions", Type: Created})
	if t, ok := v.Topic(topic); ok { // it may be gone again within the entry
		events = partitionsCreated(topic, 0, t.Partitions, events)
	}
	return events
}

func partitionsCreated(topic string, from, to int32, events []Event) []Event {
	for p := from; p < to; p++ {
		path := partitionPath(topic, p)
		events = append(events, Event{Path: path, Type: Created}, Event{Path: path + "/state", Type: Created})
	}
	return events
}

func topicDeleted(topic string, partitions int32, events []Event) []Event {
	for p := range partitions {
		path := partitionPath(topic, p)
		events = append(events, Event{Path: path + "/state", Type: Deleted}, Event{Path: path, Type: Deleted})
	}
	return append(events, Event{Path: topicsDir + topic + "/partitions", Type: Deleted}, Event{Path: topicsDir + topic, Type: Deleted})
}
