package zkcompat_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const onBroker1 = `{"version":1,"partitions":{"0":[1]}}`

// movesToBroker2 returns a request to reassign partition 0 of each topic.
func movesToBroker2(topics ...string) string {
	var moves []string
	for _, topic := range topics {
		moves = append(moves, fmt.Sprintf(`{"topic":%q,"partition":0,"replicas":[2]}`, topic))
	}
	return `{"version":1,"partitions":[` + strings.Join(moves, ",") + `]}`
}

func wantMoveToBroker2(t *testing.T, v *state.View, topic string) {
	t.Helper()
	p, _ := v.Partition(topic, 0)
	if target := p.Target(); len(target) != 1 || target[0] != id.BrokerID(2) {
		t.Errorf("the target of topic %s is %v", topic, target)
	}
}

// A request ignores unknown partitions, so a lagging node must catch up before it plans one.
func TestStaleNodeSkipsNoReassignment(t *testing.T) {
	f := newFakeLog(t, 2).raise(t, state.MaxLevel)
	lagging := f.laggingNode(t)
	_, here := serve(t, f.backend(t), nil)
	_, there := serve(t, lagging.b, nil)
	first, second := session(t, here), session(t, there)
	first.create("/brokers/topics/old", onBroker1, 0)
	second.must(jute.OpSync, &jute.Path{Path: "/"})
	lagging.hold()
	first.create("/brokers/topics/new", onBroker1, 0)
	second.create(state.ReassignedPath, movesToBroker2("old", "new"), 0)
	wantMoveToBroker2(t, f.view(), "old")
	wantMoveToBroker2(t, f.view(), "new")
}

func TestMultiThatAddsReassignmentsReturnsTheStatOfEachWrite(t *testing.T) {
	f := newFakeLog(t, 2).raise(t, state.MaxLevel)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	c.create("/brokers/topics/a", onBroker1, 0)
	c.create("/brokers/topics/b", onBroker1, 0)
	c.create(state.ReassignedPath, movesToBroker2("a"), 0)
	addB := sets(state.ReassignedPath, movesToBroker2("a", "b"))
	response, _ := c.call(jute.OpMulti, &jute.Multi{Parts: []jute.Part{addB, addB}})
	wantMoveToBroker2(t, f.view(), "b")
	const headerSize, statSize, versionInStat = 9, 68, 32
	for i := range 2 {
		stat := response.body[i*(headerSize+statSize)+headerSize:]
		if version := binary.BigEndian.Uint32(stat[versionInStat:]); int(version) != i+1 {
			t.Errorf("write %d returned version %d", i, version)
		}
	}
}
