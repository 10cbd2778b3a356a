package plan

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

const example = `config: {nodes: 4, settings: {flush.on.ack: false}}
topics:
  - {name: my-orders, partitions: 2}
apps:
  - {name: billing, command: 'echo "a: $B" # <c>', instances: 2, output: "topic:out"}
repeat: 2
events:
  - {at: 1s, kind: kill, target: leader:my-orders-1, lasts: 5s}
  - {at: 2s, kind: freeze-app, target: billing/2, lasts: 1s}
`

func TestSavedPlanEqualsTheOriginal(t *testing.T) {
	p, err := Parse(example, (*Plan).Validate)
	if err != nil || p.Length() != 12*time.Second || p.Topics[1].Input != None {
		t.Fatalf("%+v, %v", p, err)
	}
	text, _ := p.YAML()
	if again, err := Parse(string(text), (*Plan).Validate); err != nil || !reflect.DeepEqual(again, p) {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestMistakesHaveLinesAndChoices(t *testing.T) {
	for _, c := range [][3]string{
		{"nodes: 4", "nodes: 2.5", "line 1: nodes must be a whole number"},
		{"partitions", "parts", `line 3: there is no key "parts"; choose from name, partitions`},
		{"topic:out", "out", `line 5: there is no output "out"; choose from stdout`},
		{"repeat: 2", "apps: []", "line 6: apps appears twice"},
		{"kind: kill", "kind: kil", `line 8: there is no kind "kil"; choose from ahead`},
		{"orders-1", "orders-2", `line 8: there is no partition "my-orders-2"; choose from my-orders-0 to my-orders-1`},
		{"leader:my-orders-1", "5", `line 8: there is no target "5"; choose from 1 to 4`},
		{"5s", "5", "line 8: lasts must be a duration"},
		{", lasts: 5s", "", "line 8: kill needs a duration"},
		{"billing/2", "billing/3", "choose from billing, billing/1, billing/2"},
		{"at: 2s", "after: 2s", "line 9: the events of an episode"},
		{`'echo "a: $B" # <c>'`, "kcat -b ${KAFKA_BROKERS}", "line 5: did not find expected ',' or '}'; put a value"},
		{"lasts: 5s}", "lasts: 5s", "line 8: did not find"},
		{"  - {at: 2s", " - {at: 2s", "line 9: did not find"},
		{"  - {at: 2s", "\t- {at: 2s", "line 9: found"},
		{"instances: 2", "instances: 2, filter: '('", "line 5: error parsing regexp"},
		{"instances: 2", "instances: 2, results: ls", "line 5: use either output or results"},
		{`output: "topic:out"`, "topic: none, failures: x", "line 5: failures needs"},
		{"instances: 2", "instances: 2, allow: [lost], forbid: [lost]", "line 5: lost is both allowed and forbidden"},
		{example, "", "empty"},
	} {
		if _, err := Parse(strings.Replace(example, c[0], c[1], 1), (*Plan).Validate); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%s: %v, want %s", c[1], err, c[2])
		}
	}
}

func TestOverlappingFaultsCombineOnALink(t *testing.T) {
	for ends, want := range map[[2]int]Link{{2, 1}: {Cut: true, Delay: 200 * time.Millisecond}, {1, 2}: {Delay: 200 * time.Millisecond}, {1, 3}: {}} {
		var l Link
		l.Add(Event{Kind: "deaf"}, 1, ends[0], ends[1])
		l.Add(Event{Kind: "delay"}, 2, ends[0], ends[1])
		if l != want {
			t.Errorf("%v: %+v", ends, l)
		}
	}
}
