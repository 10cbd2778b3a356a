package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// An operator's routine, with the commands of docs/guide/operations.md. An operation may fail while
// faults last, and is repeated until it succeeds.
//
// The oracle (oracle.go) is the model that decides which partitions must be available. An operation
// that may interrupt writes announces itself to it in one of two ways:
//   - To stop a node, it calls admit (faults.go), which records the restart as an active fault until
//     release. admit returns one fault, or none if the node has left or another event occupies it.
//   - To move replicas, it calls announceReplicaMoves or announceMembershipChange (moves.go), and calls
//     their result once it requests no further moves.

// operationLimit outlasts the faults of an episode and the recovery from them.
const operationLimit = 8 * time.Minute

// insist repeats try until it succeeds. It fails the run after operationLimit, and returns false if
// the run has ended.
func (r *run) insist(what string, try func(ctx context.Context) error) (succeeded bool) {
	for began := time.Now(); r.ctx.Err() == nil; r.sleep(r.retryPause(began)) {
		ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
		err := try(ctx)
		cancel()
		if err == nil {
			r.logf("done: %s", what)
			return true
		}
		if time.Since(began) > operationLimit {
			r.violate("operation", "%s has failed for %v: %v", what, operationLimit, err)
		}
	}
	return false
}

// command repeats a subcommand until it succeeds and its output matches wanted. Each attempt uses
// another node.
func (r *run) command(wanted string, args ...string) (succeeded bool) {
	return r.insist("barnabas "+strings.Join(args, " "), func(ctx context.Context) error {
		out, err := harness.CLI(ctx, "", slices.Concat(args, []string{"-b", r.anyNode().Kafka})...)
		if err != nil || !regexp.MustCompile(wanted).MatchString(out) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

// anyNode returns the members in turn.
func (r *run) anyNode() *harness.Node {
	members := r.memberNodes()
	return members[r.turn.Add(1)%int64(len(members))]
}

// roll restarts up to three nodes. Like docs/guide/upgrades.md, it continues only when
// `cluster health --insync` passes on the restarted node. The oracle then counts the node's replicas as
// in sync, so a check that passes too early shows up as an unexplained outage.
func (r *run) roll(e event) {
	members := r.memberNodes()
	for i := range 3 {
		n := members[(e.Node+i)%len(members)]
		for _, f := range r.admit(event{Kind: "restart", Node: n.ID, Lasts: e.Lasts / 2}) {
			r.stop(f, n)
			r.sleep(time.Duration(f.Lasts))
			r.start(f, n)
			r.release(f)
		}
		inSync := r.insist(fmt.Sprint("the gate of node ", n.ID), func(ctx context.Context) error {
			if !slices.Contains(r.memberNodes(), n) {
				return nil
			}
			return health(ctx, n, "--insync")
		})
		if !inSync {
			return
		}
		r.mu.Lock()
		r.oracle.setBehind(n.ID, none)
		r.updateOracleLocked()
		r.mu.Unlock()
	}
}

func health(ctx context.Context, n *harness.Node, flags ...string) error {
	args := slices.Concat([]string{"cluster", "health", "-a", n.Admin}, flags)
	if out, err := harness.CLI(ctx, "", args...); err != nil {
		return fmt.Errorf("cluster health %s on node %d: %v: %s", strings.Join(flags, " "), n.ID, err, out)
	}
	return nil
}

// elect makes one attempt, because the election fails while a preferred replica is out of sync.
func (r *run) elect(event) {
	ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
	defer cancel()
	_, _ = harness.CLI(ctx, "", "topic", "elect", "--all", "-b", r.anyNode().Kafka)
}

// move reassigns the probed partitions and those of the workloads to random brokers.
func (r *run) move(e event) {
	done := r.announceReplicaMoves()
	defer done()
	random := rand.New(rand.NewPCG(r.Seed, uint64(e.Number)))
	var moves kadm.AlterPartitionAssignmentsReq
	brokers := r.memberNodes()
	for _, t := range r.topics {
		for p := range t.partitions {
			var to []int32
			for _, i := range random.Perm(len(brokers))[:t.Replicas] {
				to = append(to, int32(brokers[i].ID))
			}
			moves.Assign(t.name, p, to)
		}
	}
	r.reassign(moves)
}

func (r *run) reassign(moves kadm.AlterPartitionAssignmentsReq) {
	r.insist("the reassignment", func(ctx context.Context) error {
		done, err := r.admin.AlterPartitionAssignments(ctx, moves)
		if err != nil {
			return err
		}
		return done.Error()
	})
}

// join starts the spare node, and moves replicas to it.
func (r *run) join(event) {
	n := r.cluster.Node(r.Config.Nodes + 1)
	done := r.announceMembershipChange()
	defer done()
	r.mu.Lock()
	n.Start()
	r.members = append(r.members, n.ID)
	r.oracle.nodes = slices.Clone(r.members)
	r.mu.Unlock()
	ready := func(ctx context.Context) error { return health(ctx, n, "--ready") }
	if r.insist("the start of the new broker", ready) {
		r.command("", "cluster", "balance", "--yes")
	}
}

// remove drains the last of the original nodes, stops it and unregisters it.
func (r *run) remove(event) {
	n := r.cluster.Node(r.Config.Nodes)
	done := r.announceMembershipChange()
	defer done()
	if !r.command("", "cluster", "remove", n.Name, "--yes") {
		return
	}
	var stopping []*fault
	r.insist("the wait for the other events of the node", func(context.Context) error {
		stopping = r.admit(event{Kind: "restart", Node: n.ID})
		if stopping == nil {
			return fmt.Errorf("node %d is in use", n.ID)
		}
		return nil
	})
	for _, f := range stopping {
		r.stop(f, n)
		// If the broker was offline, the first call has already unregistered it.
		r.command("is unregistered|has no broker", "cluster", "remove", n.Name, "--yes")
		r.mu.Lock()
		r.members = slices.DeleteFunc(r.members, func(id int) bool { return id == n.ID })
		r.mu.Unlock()
		r.release(f)
	}
}

func (r *run) raiseLevel(event) { r.command("", "cluster", "level") }

// undelete deletes savedTopic and restores it. A full disk may free a deleted topic early, so such
// an episode leaves it alone. The final checks compare its records.
func (r *run) undelete(e event) {
	fillsDisk := func(other event) bool { return other.Episode == e.Episode && other.Kind == "full" }
	if slices.ContainsFunc(r.Events, fillsDisk) {
		return
	}
	exists := func(ctx context.Context) (bool, error) { // a failed request may have taken effect
		_, err := r.admin.ValidateCreateTopics(ctx, 1, 1, nil, savedTopic) // waits until the broker is current
		if err != nil {
			return false, err
		}
		topics, err := r.admin.ListTopics(ctx)
		return topics.Has(savedTopic), err
	}
	r.insist("the deletion of "+savedTopic, func(ctx context.Context) error {
		if there, err := exists(ctx); err != nil || !there {
			return err
		}
		_, err := r.admin.DeleteTopic(ctx, savedTopic)
		return err
	})
	r.sleep(time.Duration(e.Lasts))
	r.insist("barnabas topic undelete", func(ctx context.Context) error {
		n := r.anyNode()
		out, err := harness.CLI(ctx, "", "topic", "undelete", savedTopic, "-a", n.Admin)
		if there, _ := exists(ctx); err != nil && !there {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}
