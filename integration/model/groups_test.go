package main

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// If the coordinator's response is lost with its connection, the node retries even though the Raft
// leader has not changed.
func TestLostCoordinatorResponseIsRetried(t *testing.T) {
	w := newWorld(1, voters+1)
	w.run(10 * time.Second)
	n, l := w.cluster[voters], w.controllerNode() // a non-voter cannot cause an election
	answered := false
	way := &w.links[l.number][n.number]
	way.cuts++
	n.askGroups(core.Request{Kafka: &core.KafkaRequest{Body: kmsg.NewPtrListGroupsRequest()}}, func(*reply) { answered = true })
	w.run(w.now + 7*time.Second) // long enough for the simulated retransmissions to give up
	if answered {
		t.Fatal("a response crossed the network partition")
	}
	way.cuts--
	w.run(w.now + keepAliveTimeout + time.Second)
	if !answered || w.controllerNode() != l || w.violation != "" {
		t.Fatalf("responded %v, same leader %v, violation %q", answered, w.controllerNode() == l, w.violation)
	}
}
