package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Membership changes, performed with the commands of docs/guide/operations.md and
// docs/guide/recovery.md. The methods that take a step begin or end an event on the node that it names; kinds.go
// pairs them. x.absent holds the nodes that are not members.

// operate retries a `barnabas cluster` subcommand until it succeeds and prints wanted. It competes
// with clients that create topics and reassign partitions.
func (x *injector) operate(wanted string, args ...string) {
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), harness.StartLimit)
		defer cancel()
		out, err := exec.CommandContext(ctx, harness.StruckBinary(x.t), append([]string{"cluster"}, args...)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), wanted) {
			return fmt.Errorf("barnabas cluster %s: %v: %s", strings.Join(args, " "), err, out)
		}
		return nil
	})
}

func (x *injector) bootstrap() string { return strings.Join(x.addresses(), ",") }

func (x *injector) join(s step) {
	x.start(s)
	x.absent.Delete(s.node)
	x.awaitReady(x.Node(s.node))
}

func (x *injector) balance(step) { x.operate("", "balance", "--yes", "-b", x.bootstrap()) }

// drain moves all replicas off a node, and stops it once no other fault holds its process.
func (x *injector) drain(s step) {
	x.operate("stop it", "remove", fmt.Sprint(s.node), "--yes", "-b", x.bootstrap())
	defer x.awaitProcess(s.node)()
	x.absent.Store(s.node, true)
	x.stop(s)
}

func (x *injector) unregister(s step) {
	x.operate("is unregistered", "remove", fmt.Sprint(s.node), "--yes", "-b", x.bootstrap())
	x.awaitQuorum()
}

func (x *injector) awaitQuorum() {
	x.operate(fmt.Sprintf("%d of %[1]d voters reachable", x.voters), "status", "-b", x.bootstrap())
}

// removeDead waits until a dead voter has been replaced automatically, then unregisters it.
func (x *injector) removeDead(s step) {
	x.absent.Store(s.node, true)
	x.awaitQuorum()
	x.unregister(s)
}

// moveAll reassigns every replica to the next node.
func (x *injector) moveAll(step) { testtool.Eventually(x.t, harness.StartLimit, x.tryMoveAll) }

func (x *injector) tryMoveAll() error {
	admin := kadm.NewClient(x.client)
	all, err := admin.ListTopics(context.Background())
	if err != nil {
		return err
	}
	var moves kadm.AlterPartitionAssignmentsReq
	all.EachPartition(func(p kadm.PartitionDetail) {
		var to []int32
		for _, broker := range p.Replicas[:min(len(p.Replicas), 3)] { // a partition under reassignment lists extra replicas
			to = append(to, int32(x.next(int(broker)).ID))
		}
		moves.Assign(p.Topic, p.Partition, to)
	})
	answers, err := admin.AlterPartitionAssignments(context.Background(), moves)
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.moving = nil
	answers.Each(func(a kadm.AlterPartitionAssignmentsResponse) {
		if a.Err == nil { // else its topic was deleted meanwhile
			x.moving.Add(a.Topic, a.Partition)
		}
	})
	if len(x.moving) == 0 {
		return fmt.Errorf("no partition moves: %v", answers.Error())
	}
	return nil
}

func (x *injector) awaitReassignments(step) {
	x.mu.Lock()
	moving := x.moving
	x.mu.Unlock()
	x.awaitMoves(moving)
}

// roll restarts each node once the previous one is in sync again.
func (x *injector) roll(s step) {
	for _, n := range x.from(s.node) {
		release := x.awaitProcess(n.ID)
		x.stopNode(n)
		time.Sleep(s.lasts / 2) // as in the simulator
		x.startNodes(n)
		release()
		x.awaitReady(n)
	}
}

// elect makes one attempt, because the election fails while a preferred replica is out of sync.
func (x *injector) elect(step) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, _ = kadm.NewClient(x.client).ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
}

// loseVoters kills all voters but the step's node. recover discards their disks.
func (x *injector) loseVoters(s step) {
	x.awaitRedundancy()
	voters, _ := x.Voters()
	for _, n := range voters {
		if n.ID != s.node {
			n.Kill()
		}
	}
}

// recover rebuilds the quorum from the surviving voter. The lost nodes rejoin with empty disks.
func (x *injector) recover(s step) {
	first, left := x.Node(s.node), x.running()
	for _, n := range left {
		n.Stop()
	}
	x.operate("", "recover", first.LogDirs()[0], "--yes")
	x.recovered = true
	for _, n := range left {
		n.Start()
	}
	x.AwaitServing()
	x.operate("have new certificates", "certify", "-a", first.Admin)
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		_, err := kadm.NewClient(x.client).ElectLeaders(context.Background(), kadm.ElectLiveReplica, nil)
		return err
	})
	for _, n := range x.members() {
		if !n.Alive() {
			n.Replace()
			n.Start()
		}
	}
	x.awaitQuorum()
	x.operate("are running", "retention", "--resume", "--force", "-a", first.Admin)
}
