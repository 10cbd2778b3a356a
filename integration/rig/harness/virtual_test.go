package harness

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// lostInPowerCuts cuts the power of all nodes under load, and returns the acknowledged records that are gone.
func lostInPowerCuts(t *testing.T, flushOnAck string) (lost []check.Fault) {
	Run(t, func(t *testing.T) {
		c := Prepare(t, Options{Nodes: 3, Struck: true, Properties: map[string]string{"flush.on.ack": flushOnAck}})
		for _, n := range c.Nodes {
			if m := n.Machine(); m != nil { // a random loss can spare one replica in every cut
				m.LosesAllUnsynced = flushOnAck == "false"
			}
			n.Start()
		}
		c.AwaitServing()
		CreateTopic(t, c.Brokers(), "t", 3, 3, nil)
		var history check.History
		producer := Produce(t, c.Brokers(), "t", &history, ProducerOptions{Interval: 20 * time.Millisecond})
		for range 3 {
			producer.AwaitAcks(t, 30)
			for _, n := range c.Nodes {
				n.Kill()
			}
			for _, n := range c.Nodes {
				n.Start()
			}
			c.AwaitServing()
		}
		producer.Stop(t)
		AwaitInSync(t, c.Brokers())
		lost = check.NoLoss(history.Acks(), ReadAll(t, c.Brokers(), "t", "final"))
	})
	return lost
}

func TestPowerCutLosesOnlyWhatWasNotSynced(t *testing.T) {
	if lost := lostInPowerCuts(t, "true"); len(lost) > 0 {
		t.Errorf("%d records are lost: %v", len(lost), lost[0])
	}
	if len(lostInPowerCuts(t, "false")) == 0 {
		t.Error("with flush.on.ack=false, no record is lost")
	}
}

// Each of these faults silences the Raft leader, and the others replace it.
func TestFaultsTakeEffect(t *testing.T) {
	Run(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 3, Proxied: true, Struck: true})
		for _, fault := range []struct {
			name       string
			begin, end func(n *Node)
		}{
			{"pause", (*Node).Pause, (*Node).Resume},
			{"stop", (*Node).Stop, (*Node).Start},
			{"cut", func(n *Node) { c.Links.Isolate(n.Name, "1", "2", "3") }, func(*Node) { c.Links.Heal() }},
			{"hung disk", func(n *Node) { n.Strike("disk=hung") }, func(n *Node) { n.Strike("") }},
		} {
			leader := c.Node(Controller(t, c.Brokers()))
			fault.begin(leader)
			other := []string{c.Node(leader.ID%3 + 1).Kafka}
			eventually(t, func(ctx context.Context) error {
				client := kadm.NewClient(Client(t, other))
				defer client.Close()
				m, err := client.BrokerMetadata(ctx)
				if err == nil && (m.Controller < 0 || int(m.Controller) == leader.ID) {
					time.Sleep(time.Second)
					return fmt.Errorf("%s of node %d: the controller is %d", fault.name, leader.ID, m.Controller)
				}
				return err
			})
			fault.end(leader)
			c.AwaitServing()
		}
	})
}
