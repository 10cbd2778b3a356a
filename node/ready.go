package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/broker"
	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	readinessInterval = 2 * time.Second
	// leaseLate is how long heartbeats may go unacknowledged before the broker reports itself
	// unready. A failover takes no longer.
	leaseLate = 3 * lease.Duration
)

// Unready lists why this node cannot serve clients or accept writes. reportReadiness and
// partition.Manager log the same reasons.
func (n *node) Unready() []console.Reason {
	why := n.stallReasons()
	if len(why) > 0 && !why[0].Serves {
		return why // all else follows from it
	}
	why = append(why, n.notServingReasons()...)
	for _, d := range n.diskInfo() {
		if d.Full != nil { // reads, deletions and retention changes still work
			why = append(why, console.Reason{Name: "disk", Detail: d.Dir + " is full; its replicas reject writes until space is freed: " + d.Full.Error(), Serves: true})
		}
		if d.Lost != nil {
			why = append(why, console.Reason{Name: "disk", Detail: d.Dir + " is lost and its replicas are offline; other log directories are unaffected: " + d.Lost.Error(), Serves: true})
		}
	}
	if n, first := n.parts.Failed(); n > 0 {
		why = append(why, console.Reason{Name: "logs", Detail: fmt.Sprintf("%d replicas cannot use their logs, such as %v", n, first), Serves: true})
	}
	if waiting, brokers := n.parts.Awaited(); len(waiting) > 0 {
		why = append(why, console.Reason{Name: "recovery", Detail: fmt.Sprintf("metadata was lost and brokers %v are offline: %d partitions, such as %s-%d, are waiting for their logs, which may be longer. "+
			"Start them. If their disks are permanently lost, run kafka-leader-election.sh --election-type unclean --all-topic-partitions",
			brokers, len(waiting), waiting[0].Topic, waiting[0].Partition), Serves: true})
	}
	if astray := n.parts.Astray(); len(astray) > 0 {
		why = append(why, console.Reason{Name: "recovery", Detail: fmt.Sprintf("metadata was lost, and no replica has the records of %d partitions, such as %s-%d. If they had moved, reassign them to the "+
			"brokers whose /healthz?verbose lists their directories. They may also be on a node that joined after the backup. If their "+
			"topic was deleted, delete it again. Otherwise restart them empty with kafka-leader-election.sh --election-type unclean", len(astray), astray[0].Topic, astray[0].Partition), Serves: true})
	}
	return why
}

// notServingReasons lists the membership, quorum and startup problems that prevent service.
func (n *node) notServingReasons() (why []console.Reason) {
	say := func(name, format string, args ...any) {
		why = append(why, console.Reason{Name: name, Detail: fmt.Sprintf(format, args...)})
	}
	if outside := n.joinProblem.text(); outside != "" {
		say("membership", "%s", outside)
	}
	if hole := n.raft.Hole(); hole != "" {
		say("memory", "%s", hole)
	}
	full := n.metadataFull()
	if full != "" {
		why = append(why, console.Reason{Name: "disk", Detail: full, Serves: !n.replaceable.Load()})
	}
	_, epoch := n.selfEpoch()
	sent, reported := n.reporter.LastAcked()
	switch removed := n.removed(); {
	case full != "": // which is why there may be no Raft leader
	case len(n.raft.Members()) == 0:
		if len(n.cfg.Join) > 0 || n.cluster.Self().ClusterID != "" {
			break
		}
		if lost := n.lostData(); lost != "" {
			say("cluster", "%s", lost)
		} else {
			say("cluster", "this node belongs to no cluster yet: run `barnabas cluster init` on the first node, or start with --join host:7946")
		}
	case removed != "":
		say("membership", "%s", removed)
		return why // all else follows from it
	case n.raft.Leader().ID == "":
		say("raft", "no Raft leader is known: a majority of voters must run and reach each other%s", n.unreachableVoters.text())
	case epoch != 0 && reported && n.clock.Boot()-sent > leaseLate:
		say("raft", "the Raft leader is not acknowledging this broker's heartbeats%s", n.unreachableVoters.text())
	}
	if epoch == 0 {
		say("registration", "this broker is not registered yet")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.serving {
		say("ports", "the client ports are not open")
	}
	return why
}

// removed explains that this node was replaced or unregistered, or returns "" if that is not known.
func (n *node) removed() string {
	if n.raft.Leader().ID != "" {
		return ""
	}
	return n.gone.text()
}

// Behind implements console.Node. It lists why it is not yet safe to stop the next node.
func (n *node) Behind() (why []console.Reason) {
	self, v, behind := n.selfID(), n.raft.View(), 0
	v.Topics(func(t *state.Topic) bool {
		v.Partitions(t.Name, func(_ int32, p *state.Partition) bool {
			if slices.Contains(p.Replicas, self) && !slices.Contains(p.ISR, self) {
				behind++
			}
			return true
		})
		return true
	})
	if behind > 0 {
		why = append(why, console.Reason{Name: "replicas", Detail: display.Count(behind, "partition") + " of this node not in sync yet"})
	}
	if slices.ContainsFunc(n.outages(), func(o partition.Outage) bool { return o.LogLost }) { // the last replica never leaves the ISR
		why = append(why, console.Reason{Name: "replicas", Detail: "this node leads partitions whose logs are missing or have failed: see /healthz?verbose"})
	}
	if control.AwaitsPromotion(v, n.raft.Members(), n.dir.Directory) {
		why = append(why, console.Reason{Name: "quorum", Detail: "the quorum lacks a voter, and this node has not been promoted yet; if this persists, see the controller's log"})
	}
	return why
}

// reportReadiness updates systemd's status and logs why the node is not ready: promptly if an
// operator must act, otherwise after unreadyLogDelay, and again whenever the reason changes.
func (n *node) reportReadiness(ctx context.Context) error {
	beat := clock.NewBeat(n.clock, readinessInterval)
	defer beat.Stop()
	told, since, manager := "", n.clock.Boot(), new(systemd)
	if n.blank && !n.cfg.Init && len(n.cfg.Join) == 0 && len(n.cfg.Voters) == 0 {
		since -= unreadyLogDelay
	}
	for {
		why, after := n.unready(), unreadyLogDelay
		if n.joinProblem.text() != "" {
			after = readinessInterval
		}
		manager.notify("STATUS=" + cmp.Or(why, "serves clients"))
		if why == "" {
			told, since = "", n.clock.Boot()
		} else if why != told && n.clock.Boot()-since >= after {
			n.log.Warn("this node is not ready", "why", why)
			told = why
		}
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
		silent := ""
		if why != "" {
			silent = n.describeUnreachable(ctx)
			n.gone.note(n.displaced(ctx))
		}
		n.unreachableVoters.note(silent)
	}
}

// unready returns the first reason for not serving, or "". The others follow from it.
func (n *node) unready() string {
	if n.withdrawn.Load() {
		return "a disk is stalled"
	}
	all := n.notServingReasons()
	if len(all) == 0 {
		return ""
	}
	return all[0].Detail
}

// describeUnreachable returns a message suffix that names the voters this node cannot reach, or
// explains that they cannot reach it.
func (n *node) describeUnreachable(ctx context.Context) string {
	var gone []string
	voters := 0
	for _, m := range n.askMembers(ctx) {
		if m.Votes {
			voters++
			if !m.Answers {
				gone = append(gone, m.name())
			}
		}
	}
	if gone != nil {
		advice := "if they have moved, start this node with --join and the address of one of them"
		if n.member && n.cluster.Keys() == nil { // peers that require TLS close its connections without explanation
			advice = fmt.Sprintf("this node has no cluster.pem: if they use certificates, start it once with --token and the output of `barnabas cluster token --for %s` on one of them; otherwise, %s",
				n.dir.Directory, advice)
		}
		return fmt.Sprintf("; of %d voters these are unreachable: %s (%s)", voters, strings.Join(gone, ", "), advice)
	}
	if found, why := n.reached(ctx); !found && why != "" {
		return "; " + why
	}
	return ""
}

// displaced asks the voters whether this node was replaced or unregistered, and returns an
// explanation. It returns "" unless one of them confirms it.
func (n *node) displaced(ctx context.Context) string {
	if !n.member || n.raft.Leader().ID != "" {
		return ""
	}
	for _, m := range n.raft.Members() {
		if !m.Voter || m.ID == n.dir.Directory {
			continue
		}
		answer, err := n.askKnows(ctx, cluster.ToDirectory(m.ID), nil)
		if errors.Is(err, cluster.ErrUnregistered) {
			return "this node was unregistered: to rejoin, start it with a join token (`barnabas cluster token` on a cluster member)"
		}
		if answer == knowsNot || errors.Is(err, cluster.ErrRemoved) {
			return fmt.Sprintf("another data directory has replaced %s (--replace), or `cluster recover` restored metadata from before this node joined: "+
				"start this node with the other directory, or move this one aside and join as a new node. Keep %s: it may hold the only copy of some partitions",
				n.dir.path, n.dir.partitions())
		}
	}
	return ""
}

// member is a Raft member as observed by this node.
type member struct {
	broker.QuorumMember
	addr string
}

func (m member) name() string {
	if m.Broker == id.NoBroker {
		return m.addr
	}
	return fmt.Sprintf("broker %d at %s", m.Broker, m.addr)
}

// askMembers probes all Raft members except unregistered non-voters. A voter that has lost
// committed entries, and so does not vote, counts as not responding.
func (n *node) askMembers(ctx context.Context) []member {
	v := n.raft.View()
	var wg sync.WaitGroup
	members := slices.DeleteFunc(n.raft.Members(), func(m raftmeta.Member) bool {
		b, ok := v.BrokerByDirectory(m.ID)
		return ok && !m.Voter && b.Liveness == state.Unregistered
	})
	all := make([]member, len(members))
	for i, m := range members {
		all[i] = member{broker.QuorumMember{Broker: id.NoBroker, Directory: m.ID, Votes: m.Voter}, m.Addr}
		if b, ok := v.BrokerByDirectory(m.ID); ok {
			all[i].Broker = b.ID
		}
		wg.Go(func() {
			r, err := n.askReach(ctx, m.ID, nil)
			all[i].Answers, all[i].Index = err == nil && (r.Whole || !m.Voter), r.Index
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b member) int { return int(a.Broker) - int(b.Broker) })
	return all
}

// describeQuorum is broker.Deps.Quorum.
func (n *node) describeQuorum(ctx context.Context) broker.Quorum {
	v, lead := n.raft.View(), n.raft.Leader()
	q := broker.Quorum{Leader: id.NoBroker, Term: lead.Term, Index: v.Index()}
	if b, ok := v.BrokerByDirectory(lead.ID); ok {
		q.Leader = b.ID
	}
	for _, m := range n.askMembers(ctx) {
		q.Members = append(q.Members, m.QuorumMember)
	}
	return q
}
