package main

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// What the group coordinator answers may be lost with the connection. The node asks again, though the same node leads.
func TestLostAnswerIsAskedForAgain(t *testing.T) {
	w := newWorld(1, voters+1)
	w.run(10 * time.Second)
	n, l := w.cluster[voters], w.controllerNode() // a node that does not vote elects nobody else
	answered := false
	way := &w.links[l.number][n.number]
	way.cuts++
	n.askGroups(core.Request{Kafka: &core.KafkaRequest{Body: kmsg.NewPtrListGroupsRequest()}}, func(*reply) { answered = true })
	w.run(w.now + 7*time.Second) // TCP sends it again every 200 ms at most, and half of the times it gives up
	if answered {
		t.Fatal("a response crossed the network partition")
	}
	way.cuts--
	w.run(w.now + keptAlive + time.Second)
	if !answered || w.controllerNode() != l || w.violation != "" {
		t.Fatalf("responded %v, same leader %v, violation %q", answered, w.controllerNode() == l, w.violation)
	}
}
