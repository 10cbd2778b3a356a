// Package health finds the problems that /readyz, /healthz and `cluster doctor` report, and
// withdraws a node from service while its disk is stalled.
//
// Monitor's Watch methods and ReportReadiness each run in one goroutine. Its queries may be called
// concurrently, even before Raft starts, and must not block on a hung disk (see diskQuery).
//
// A node is ready if it can serve clients, and healthy if it also has no problem that needs an operator.
// An admin.Reason describes one problem; with Serves set, it leaves the node ready. A withdrawn node
// has stopped serving, so that the other nodes take over its partitions.
//
// A disk is stalled while an operation on it hangs (diskstall.go).
//
// A gate is a rule that delays or rejects a request of a ZooKeeper-based consumer to make its
// group's rebalance safe (docs/dev/design/zookeeper-groups.md).
package health

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/certs"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/diskguard"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/membership"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/server/node/slowdisk"
)

const (
	readinessInterval = 2 * time.Second
	// leaseLate is how long heartbeats may go unacknowledged before the broker reports itself
	// unready. A failover takes no longer.
	leaseLate = 3 * lease.Duration
)

const lockedOut = "no client can authenticate, because every listener requires SCRAM and the cluster has no user: " +
	"run `barnabas cluster init --user NAME` on one node, or set barnabas.initial.user"

// Deps holds the dependencies of Monitor.
type Deps struct {
	Config    config.Config
	Log       *slog.Logger
	Clock     clock.Clock
	Clocks    *peers.ClockPoller
	Dir       *datadir.Dir
	Cluster   *peer.Cluster
	Raft      *raftmeta.Node
	Parts     *partition.Manager
	Reporter  *peer.Reporter
	Life      *lifecycle.State
	Peers     *peers.Network
	Certs     *certs.Manager
	Members   *membership.Manager
	Ports     *clientports.Servers
	SlowDisk  *slowdisk.Watcher
	DiskGuard *diskguard.FS
	Expiry    *certs.ExpiryMonitor
}

// Monitor reports this node's problems.
type Monitor struct {
	Deps
	conflict          lifecycle.Problem // another cluster is at the address of a member
	unreachableVoters lifecycle.Problem // maintained only while this node is not ready
	gone              lifecycle.Problem // this node was replaced or unregistered
	replaceable       atomic.Bool       // a disk is stalled or the metadata disk is full, and the other voters are healthy
	volatile          []string          // see volatileLocations; immutable
	links             linkCheck

	disksQuery    diskQuery[[]partition.DiskInfo]
	fullQuery     diskQuery[string]
	replicasQuery diskQuery[[]admin.Reason]
	outagesQuery  diskQuery[[]partition.Outage]
	scanOutages   func() []partition.Outage // called only through outagesQuery
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Monitor {
	responding := d.Config
	responding.DataDirs = d.Dir.WithoutHung(responding.DataDirs)
	hm := &Monitor{Deps: d, scanOutages: d.Parts.OutageScanner(), volatile: volatileLocations(d.Dir.FS, responding)}
	hm.Cluster.Handle(methodDisks, hm.handleDisks)
	hm.Cluster.Handle(methodOffline, hm.handleOffline)
	return hm
}

// Unready lists why this node cannot serve clients or accept writes. ReportReadiness and
// partition.Manager log the same reasons.
func (hm *Monitor) Unready() []admin.Reason {
	why := hm.stallReasons()
	if len(why) > 0 && !why[0].Serves {
		return why // all else follows from it
	}
	if hm.Raft.SteppedDown() {
		return append(why, admin.Reason{Name: "network", Detail: steppedDown})
	}
	why = append(why, hm.notServingReasons()...)
	disks := hm.DiskInfo()
	for _, d := range disks {
		if d.Full != nil { // reads, deletions and retention changes still work
			why = append(why, admin.Reason{
				Name:   display.ReasonDisk,
				Detail: d.Dir + " is full; its replicas reject writes until space is freed: " + d.Full.Error(),
				Serves: true,
			})
		}
		if d.Lost != nil {
			why = append(why, admin.Reason{
				Name: display.ReasonDisk,
				Detail: d.Dir + " is lost and its replicas are offline until it recovers, or you replace the disk and restart the node; " +
					"other log directories are unaffected: " + d.Lost.Error(),
				Serves: true,
			})
		}
	}
	// A lost directory explains its replicas. Unhealthy lists those that have failed elsewhere.
	if n, first := hm.Parts.Failed(); n > 0 && len(lostDirs(disks)) == 0 {
		why = append(why, admin.Reason{
			Name:   display.ReasonLogs,
			Detail: fmt.Sprintf("%d replicas cannot use their logs, such as %v", n, first),
			Serves: true,
		})
	}
	return append(why, hm.recoveryReasons()...)
}

// recoveryReasons lists the partitions that are unavailable after a loss of metadata.
// Awaited partitions wait for offline brokers whose logs may be longer. Astray ones have their records on none of
// their assigned replicas.
func (hm *Monitor) recoveryReasons() (why []admin.Reason) {
	if waiting, brokers := hm.Parts.Awaited(); len(waiting) > 0 {
		why = append(why, admin.Reason{
			Name: "recovery",
			Detail: fmt.Sprintf("metadata was lost and brokers %v are offline: "+
				"%d partitions, such as %s-%d, are waiting for their logs, which may be longer. "+
				"Start them. If their disks are permanently lost, run `barnabas topic elect --all --unclean`",
				brokers, len(waiting), waiting[0].Topic, waiting[0].Partition),
			Serves: true,
		})
	}
	if astray := hm.Parts.Astray(); len(astray) > 0 {
		why = append(why, admin.Reason{
			Name: "recovery",
			Detail: fmt.Sprintf("metadata was lost, and no replica has the records of %d partitions, such as %s-%d. "+
				"If they had moved, run `barnabas topic reassign` "+
				"with the brokers whose `barnabas cluster health` lists their directories. "+
				"They may also be on a node that joined after the backup. "+
				"If their topic was deleted, delete it again. "+
				"Otherwise restart them empty with `barnabas topic elect --all --unclean`",
				len(astray), astray[0].Topic, astray[0].Partition),
			Serves: true,
		})
	}
	return why
}

// notServingReasons lists the membership, quorum and startup problems that prevent service.
func (hm *Monitor) notServingReasons() (why []admin.Reason) {
	say := func(name, format string, args ...any) {
		why = append(why, admin.Reason{Name: name, Detail: fmt.Sprintf(format, args...)})
	}
	if outside := hm.Life.JoinProblem.Text(); outside != "" {
		say("membership", "%s", outside)
	}
	// A hole is Raft state that this node has lost and has yet to recover from its peers.
	if hole := hm.Raft.Recovery.Hole(); hole != "" {
		say("memory", "%s", hole)
	}
	full := hm.metadataFull()
	if full != "" {
		why = append(why, admin.Reason{Name: display.ReasonDisk, Detail: full, Serves: !hm.replaceable.Load()})
	}
	_, epoch := hm.Life.BrokerEpoch() // 0 until the broker is registered
	switch removed := hm.Removed(); {
	case full != "": // which is why there may be no Raft leader
	case len(hm.Raft.Members()) == 0:
		if len(hm.Config.Join) > 0 || hm.Cluster.Self().ClusterID != "" {
			break
		}
		if lost := hm.Members.LostData(); lost != "" {
			say("cluster", "%s", lost)
		} else {
			say("cluster", "this node belongs to no cluster yet: "+
				"run `barnabas cluster init` on the first node, or start with --join host:7946")
		}
	case removed != "":
		say("membership", "%s", removed)
		return why // all else follows from it
	case hm.Raft.Leader().ID == "":
		say("raft", "no Raft leader is known: a majority of voters must run and reach each other%s", hm.unreachableVoters.Text())
	case hm.heartbeatsAreLate():
		say("raft", "the Raft leader is not acknowledging this broker's heartbeats%s", hm.unreachableVoters.Text())
	}
	if epoch == 0 {
		if progress := hm.Parts.StartProgress(); progress != "" {
			say("startup", "%s", progress)
		}
		say("registration", "this broker is not registered yet")
	}
	if !hm.Life.Serving.Load() {
		say("ports", "the client ports are not open")
	} else if problem := hm.Members.InitialUserProblem(); problem != "" {
		say("users", "%s", problem)
	}
	return why
}

// heartbeatsAreLate reports whether the Raft leader has stopped acknowledging the heartbeats of this registered broker.
func (hm *Monitor) heartbeatsAreLate() bool {
	_, epoch := hm.Life.BrokerEpoch()
	sent, reported := hm.Reporter.LastAcked()
	return epoch != 0 && reported && hm.Clock.Boot()-sent > leaseLate
}

// LacksQuorum reports whether this node belongs to a cluster and has no contact with a Raft leader. Its metadata may then be stale.
func (hm *Monitor) LacksQuorum() bool {
	if len(hm.Raft.Members()) == 0 {
		return false
	}
	return hm.Raft.Leader().ID == "" || hm.heartbeatsAreLate()
}

// Removed explains that this node was replaced or unregistered, or returns "" if that is not known.
func (hm *Monitor) Removed() string {
	if hm.Raft.Leader().ID != "" {
		return ""
	}
	return hm.gone.Text()
}

// ReportReadiness updates systemd's status and logs why the node is not ready: promptly if an
// operator must act, otherwise after lifecycle.UnreadyLogDelay, and again whenever the reason changes. It also
// refreshes unreachableVoters and gone, which the queries read.
func (hm *Monitor) ReportReadiness(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, readinessInterval)
	defer beat.Stop()
	logged := ""             // the reason last logged since the node was ready
	since := hm.Clock.Boot() // when the node was last ready, or started
	systemd := new(lifecycle.Systemd)
	awaitsInit := hm.Life.Blank && !hm.Config.Init && len(hm.Config.Join) == 0 && len(hm.Config.Voters) == 0
	if awaitsInit {
		since -= lifecycle.UnreadyLogDelay // only an operator can end this wait, so it is logged at once
	}
	for {
		why := hm.firstUnreadyReason()
		after := lifecycle.UnreadyLogDelay
		if hm.Life.JoinProblem.Text() != "" {
			after = readinessInterval
		}
		systemd.Notify("STATUS=" + cmp.Or(why, "serves clients"))
		if why == "" {
			logged, since = "", hm.Clock.Boot()
		} else if why != logged && hm.Clock.Boot()-since >= after {
			hm.Log.Warn("this node is not ready", "why", why)
			logged = why
		}
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
		silent := ""
		if why != "" {
			silent = hm.describeUnreachable(ctx)
			hm.gone.Set(hm.Members.Displaced(ctx))
		}
		hm.unreachableVoters.Set(silent)
	}
}

// firstUnreadyReason returns the first reason for not serving, or "". The others follow from it.
// Unlike Unready, it feeds the log and systemd, and omits the problems that affect only some replicas.
func (hm *Monitor) firstUnreadyReason() string {
	if hm.Raft.SteppedDown() {
		return steppedDown
	}
	if hm.Life.Withdrawn.Load() {
		return "a disk is stalled"
	}
	all := hm.notServingReasons()
	if len(all) == 0 {
		return ""
	}
	return all[0].Detail
}

// describeUnreachable returns a message suffix that names the voters this node cannot reach, or
// explains that they cannot reach it.
func (hm *Monitor) describeUnreachable(ctx context.Context) string {
	var gone []string
	voters := 0
	for _, m := range hm.Peers.ProbeMembers(ctx) {
		if m.Votes {
			voters++
			if !m.Answers {
				gone = append(gone, m.Name())
			}
		}
	}
	if gone != nil {
		advice := "if they have moved, start this node with --join and the address of one of them"
		if hm.Life.WasMember && hm.Cluster.Keys() == nil { // peers that require TLS close its connections without explanation
			advice = fmt.Sprintf("this node has no cluster.pem: if they use certificates, "+
				"start it once with --token and the output of %s on one of them; "+
				"otherwise, %s",
				shell.Barnabas("cluster token").With("--for", hm.Dir.Directory).Code(), advice)
		}
		return fmt.Sprintf("; of %d voters these are unreachable: %s (%s)", voters, strings.Join(gone, ", "), advice)
	}
	if found, why := hm.Peers.Reachable(ctx); !found && why != "" {
		return "; " + why
	}
	return ""
}

// Unhealthy lists the problems that need attention but do not affect readiness.
func (hm *Monitor) Unhealthy() (why []admin.Reason) {
	if conflict := hm.conflict.Text(); conflict != "" {
		why = append(why, admin.Reason{Name: display.ReasonConflict, Detail: conflict})
	}
	why = append(why, hm.availabilityReasons()...)
	if hm.Life.Serving.Load() && hm.Members.LockedOut() {
		why = append(why, admin.Reason{Name: "users", Detail: lockedOut})
	}
	if slow := hm.SlowDisk.Problem(); slow != "" {
		why = append(why, admin.Reason{Name: "slow disk", Detail: slow})
	}
	why = append(why, hm.OverloadedDisks()...)
	if lost := hm.Certs.AuthorityLost(); lost != "" {
		why = append(why, admin.Reason{Name: "certificates", Detail: lost})
	}
	_, expired := hm.Expiry.Findings()
	for _, certificate := range expired {
		why = append(why, admin.Reason{Name: display.ReasonExpired, Detail: certificate})
	}
	if unresolved := hm.Life.Unresolved.Text(); unresolved != "" {
		why = append(why, admin.Reason{Name: "dns", Detail: unresolved})
	}
	return append(why, hm.replicasQuery.get(hm.unhealthyReplicas)...)
}

func lostDirs(disks []partition.DiskInfo) map[string]bool {
	lost := map[string]bool{}
	for _, d := range disks {
		if d.Lost != nil {
			lost[d.Dir] = true
		}
	}
	return lost
}

func (hm *Monitor) unhealthyReplicas() (why []admin.Reason) {
	for _, u := range hm.Parts.Unknown() {
		why = append(why, admin.Reason{Name: "unknown directory", Subject: u.Path, Detail: u.Path + ": " + u.Why})
	}
	lost := lostDirs(hm.DiskInfo()) // Unready reports each of them once
	for l := range hm.Parts.Logs(nil) {
		if l.Failure != nil && !lost[l.Dir] {
			why = append(why, admin.Reason{
				Name:    display.ReasonReplicaFailed,
				Subject: fmt.Sprintf("%s-%d", l.Topic, l.Partition),
				Detail:  fmt.Sprintf("%s-%d: %v", l.Topic, l.Partition, l.Failure),
			})
		}
	}
	return why
}
