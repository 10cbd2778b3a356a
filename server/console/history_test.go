package console

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// Rates stay correct and memory stays bounded for any number of topics. Deleted topics expire.
func TestHistoryIsBounded(t *testing.T) {
	for _, topics := range []int{1, 3 * finelySampled} {
		var h History
		at := int64(1)
		for ; at < int64(samples+50); at++ {
			now := readings{map[Subject]Reading{}, time.Duration(at) * sampleEvery}
			for n := range topics {
				now.of[Subject{Topic: strconv.Itoa(n)}] = Reading{Written: 70 * at}
			}
			h.add(at, now)
		}
		ofNode, ofTopic := h.Samples(Subject{}), h.Samples(Subject{Topic: "0"})
		if len(ofNode) != samples || len(ofTopic)*topics > finelySampled*samples || ofNode[0].Written != int64(7*topics) {
			t.Errorf("%d topics: %d samples of each, and %d of the node, such as %+v", topics, len(ofTopic), len(ofNode), ofNode[0])
		}
		if c := throughput([][]Sample{ofTopic})[0].Curve; c.Now != 7 || strings.Count(c.Line, " 2.0") != strings.Count(c.Line, " ") {
			t.Errorf("%d topics: a topic's chart is not constant at 7: %+v", topics, c)
		}
		if h.add(at+int64(samples), readings{}); len(h.tracks) != 1 {
			t.Errorf("%d tracks an hour later", len(h.tracks))
		}
	}
}

func TestCurvesOfATopic(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.history.add(1, readings{map[Subject]Reading{{Topic: "t"}: {Written: 20_000, Stored: 5e6}, {Topic: "other"}: {Written: 1e9}}, sampleEvery})
	assertPage(t, "topic charts", serve(t, n, nil)("/topics/t", ""), 200, "peak 2.0 KB/s", "peak 5.0 MB")
}

func TestHistoryDropsDeletedSubjects(t *testing.T) {
	var h History
	kept := Subject{Group: "kept"}
	for at := range 50 {
		name := strconv.Itoa(at)
		h.add(int64(at), readings{of: map[Subject]Reading{kept: {}, {Topic: name}: {}, {Group: name}: {}}})
	}
	if ofNode, ofKept := len(h.Samples(Subject{})), len(h.Samples(kept)); len(h.tracks) != 4 || ofNode != 50 || ofKept != 50 {
		t.Errorf("%d tracks, %d samples of the node and %d of a lasting group; want 4, 50 and 50", len(h.tracks), ofNode, ofKept)
	}
}
