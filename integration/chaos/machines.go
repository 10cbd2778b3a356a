package main

import (
	"context"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// What operators do when machines come and go, by the commands of docs/guide/machines.md.

// operate runs a verb of `barnabas cluster` until it says what is wanted. Other clients make topics and move partitions meanwhile.
func (c *chaos) operate(wanted string, args ...string) {
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), harness.StartLimit)
		defer cancel()
		out, err := exec.CommandContext(ctx, harness.StruckBinary(&c.stage), append([]string{"cluster"}, args...)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), wanted) {
			return fmt.Errorf("barnabas cluster %s: %v: %s", strings.Join(args, " "), err, out)
		}
		return nil
	})
}

func (c *chaos) running() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(c.cluster.Nodes), func(n *harness.Node) bool { return !n.Alive() })
}

func (c *chaos) bootstrap() string { return c.running()[0].Kafka }

func (c *chaos) join(s step) {
	c.start(s)
	c.cluster.AwaitServing()
}

func (c *chaos) balance(step) { c.operate("", "balance", "--yes", "-b", c.bootstrap()) }

func (c *chaos) drain(s step) {
	c.operate("stop it", "remove", fmt.Sprint(s.node), "--yes", "-b", c.bootstrap())
	c.stop(s)
}

func (c *chaos) forget(s step) {
	c.operate("is forgotten", "remove", fmt.Sprint(s.node), "--yes", "-b", c.bootstrap())
	c.awaitQuorum()
}

func (c *chaos) awaitQuorum() { c.operate("3 of 3 voters answer", "status", "-b", c.bootstrap()) }

// bury forgets a dead node, when another one has got its vote without anybody's help.
func (c *chaos) bury(s step) {
	c.awaitQuorum()
	c.forget(s)
}

// moveAll has each replica go to the next node.
func (c *chaos) moveAll(step) {
	admin := kadm.NewClient(c.client)
	all, err := admin.ListTopics(context.Background())
	if err != nil {
		c.stage.Fatal(err)
	}
	var moves kadm.AlterPartitionAssignmentsReq
	all.EachPartition(func(p kadm.PartitionDetail) {
		var to []int32
		for _, broker := range p.Replicas[:min(len(p.Replicas), 3)] { // one that moves already has more
			to = append(to, broker%int32(len(c.cluster.Nodes))+1)
		}
		moves.Assign(p.Topic, p.Partition, to)
	})
	answers, err := admin.AlterPartitionAssignments(context.Background(), moves)
	if err != nil {
		c.stage.Fatal(err)
	}
	c.moving = nil
	answers.Each(func(a kadm.AlterPartitionAssignmentsResponse) {
		if a.Err == nil { // else its topic was deleted meanwhile
			c.moving.Add(a.Topic, a.Partition)
		}
	})
	if len(c.moving) == 0 {
		c.stage.Fatalf("no partition moves: %v", answers.Error())
	}
}

// awaitMoves returns when each partition has been seen at rest. A busy machine may take its time, as long as partitions arrive.
func (c *chaos) awaitMoves(step) {
	for len(c.moving) > 0 {
		c.awaitArrival()
	}
}

// awaitArrival returns when fewer partitions move.
func (c *chaos) awaitArrival() {
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		left, err := kadm.NewClient(c.client).ListPartitionReassignments(context.Background(), c.moving)
		if err != nil {
			return err
		}
		before := c.moving
		c.moving = nil
		left.Each(func(r kadm.ListPartitionReassignmentsResponse) { c.moving.Add(r.Topic, r.Partition) })
		if reflect.DeepEqual(c.moving, before) {
			return fmt.Errorf("these still move: %v", c.moving)
		}
		return nil
	})
}

// loseVoters has all voters but one lose their disks.
func (c *chaos) loseVoters(s step) {
	c.awaitCopies()
	voters, _ := c.cluster.Voters()
	for _, n := range voters {
		if n.ID != s.node {
			n.Kill()
		}
	}
}

// recover goes on with the voter that is left. The lost ones come back with empty disks.
func (c *chaos) recover(s step) {
	first, left := c.cluster.Node(s.node), c.running()
	for _, n := range left {
		n.Stop()
	}
	c.operate("", "recover", first.Property("log.dirs"), "--yes")
	for _, n := range left {
		n.Start()
	}
	c.cluster.AwaitServing()
	c.operate("have new certificates", "certify", "-a", first.Admin)
	testtool.Eventually(&c.stage, harness.StartLimit, func() error {
		_, err := kadm.NewClient(c.client).ElectLeaders(context.Background(), kadm.ElectLiveReplica, nil)
		return err
	})
	for _, n := range c.cluster.Nodes {
		if !n.Alive() {
			n.Replace()
			n.Start()
		}
	}
	c.awaitQuorum()
}
