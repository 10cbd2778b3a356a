package main

import (
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/memnet"
)

// fault is an event as it affects one node. admit creates it and adds it to run.active and run.past, and
// release removes it from run.active. Its mutable fields are guarded by run.mu.
type fault struct {
	event
	kind         kind
	node         int
	atController bool          // it affects the node that was the controller when it began
	duplicate    *harness.Node // of a "copy"; only the goroutine of the fault uses it

	leaves       condition // may change while the fault lasts
	began, ended time.Time // ended is zero while it lasts
}

func (f *fault) affects(node int) bool { return f.node == node || f.kind.hasPeer() && f.Peer == node }

// reaches reports whether the fault can affect a log directory. A fault of the first directory, or of no
// particular one (Dir is 0), affects the whole node.
func (f *fault) reaches(node, dir int) bool { return f.affects(node) && (f.Dir <= 1 || f.Dir == dir) }

// overlaps reports whether the fault lasted at some time in [from, to].
func (f *fault) overlaps(from, to time.Time) bool {
	return !f.began.After(to) && (f.ended.IsZero() || !f.ended.Before(from))
}

// packetDelay returns how long after its end the fault's last packets arrive.
func (f *fault) packetDelay() time.Duration {
	if f.kind.Effect != plan.Lag {
		return 0
	}
	return time.Duration(f.Delay)
}

// leavesSharedStall reports whether the fault gets its node fenced while that node shares a hung disk with all others.
func (f *fault) leavesSharedStall(active []*fault) bool {
	inSharedStall := func(other *fault) bool {
		return other.node == f.node && other.All && strings.HasPrefix(other.Kind, "hung")
	}
	stopsOrFallsSilent := f.kind.Uses == plan.Process || f.kind.silences
	return stopsOrFallsSilent && slices.ContainsFunc(active, inSharedStall)
}

// lagBeforeHang is how long followers must have lagged when their leader's disk hangs, for the leader to remove them
// before it suspects that disk: replica.lag.time.max.ms of a migrated cluster, less half of disk.stall.timeout.ms.
const lagBeforeHang = 10*time.Second - 3500*time.Millisecond

// hangsBehindFailingLink reports whether the fault hangs the disk of a node whose link has been failing for
// lagBeforeHang, and still is. A link that flaps can pass heartbeats, while no follower gets to fetch.
func (f *fault) hangsBehindFailingLink(past []*fault) bool {
	linkFailsAt := func(at time.Time) bool {
		return slices.ContainsFunc(past, func(other *fault) bool {
			isLinkFault := other.kind.Links != plan.NoLinks && other.leaves == suspect
			return isLinkFault && other.node == f.node && other.overlaps(at.Add(-time.Second), at)
		})
	}
	for ago := time.Duration(0); ago <= lagBeforeHang; ago += time.Second {
		if !linkFailsAt(f.began.Add(-ago)) {
			return false
		}
	}
	return f.kind.detection == byStall
}

func anyStalls(active []*fault) bool {
	return slices.ContainsFunc(active, func(f *fault) bool { return f.Kind == "stall" })
}

// startupSyncs is about how many syncs a node performs in series before it registers.
const startupSyncs = 20

// slowStart returns how much longer the node needs to start after this fault, because its own syncs are delayed.
func (f *fault) slowStart(active []*fault) time.Duration {
	starts := f.kind.Uses == plan.Process && !f.ended.IsZero()
	i := slices.IndexFunc(active, func(other *fault) bool { return other.Kind == "stall" && other.node == f.node })
	if !starts || i < 0 {
		return 0
	}
	return startupSyncs * time.Duration(active[i].Delay)
}

// mayFailShutdown reports whether the fault excuses a node's failure to stop cleanly.
func (f *fault) mayFailShutdown(node int) bool {
	return f.node == node && f.kind.Uses == plan.Disks && f.leaves > slow
}

// mayCauseExit reports whether the fault excuses a node's exit.
func (f *fault) mayCauseExit(node int) bool { return f.node == node && f.kind.MayExit && f.Dir <= 1 }

// startFault begins an event on all its nodes at the same instant. The rest runs in wg.
func (r *run) startFault(e event, wg *sync.WaitGroup) {
	for _, f := range r.admit(e) {
		n, until := r.cluster.Node(f.node), time.Now().Add(time.Duration(e.Lasts))
		// With Event.All, this node stays faulty for Extra longer than the others.
		if f.node == e.Node {
			until = until.Add(time.Duration(e.Extra))
		}
		if f.kind.Destructive { // before any other event
			f.kind.begin(r, f, n)
		}
		wg.Go(func() {
			defer r.release(f)
			if f.kind.begin != nil && !f.kind.Destructive {
				f.kind.begin(r, f, n)
			}
			r.hold(f, until)
			if f.kind.end != nil {
				f.kind.end(r, f, n)
			}
		})
	}
}

// admit injects an event on those of its nodes that are members and that no other event occupies, and reports
// it to the oracle. A node is occupied while an active fault uses the same plan.Resource on it. admit applies
// the effects on disks, clocks and links; the caller runs kind.begin and kind.end, and releases each fault.
func (r *run) admit(e event) (admitted []*fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := kinds[e.Kind]
	if k.hasPeer() && e.Peer == 0 {
		e.Peer = e.Node%r.Config.Nodes + 1
	}
	for _, node := range r.members {
		occupied := slices.ContainsFunc(r.active, func(other *fault) bool {
			secondBridge := k.hasPeer() && other.kind.hasPeer() // the oracle allows for one
			return secondBridge || other.node == node && k.Uses != plan.Nothing && other.kind.Uses == k.Uses
		})
		if (e.All || node == e.Node) && !occupied && (!k.hasPeer() || node != e.Peer) {
			admitted = append(admitted, &fault{event: e, kind: k, node: node, leaves: k.leaves, began: time.Now()})
		}
	}
	if admitted == nil {
		return nil
	}
	r.logf("begins: %v", e)
	for _, f := range admitted {
		f.atController = f.affects(r.monitor.lastController())
		if f.leavesSharedStall(r.active) {
			r.oracle.stopsDuringSharedStall(f.node)
		}
		if f.hangsBehindFailingLink(r.past) {
			r.strandFollowersLocked(f.node)
		}
	}
	r.active, r.past = append(r.active, admitted...), append(r.past, admitted...)
	r.applyLocked()
	r.disturbLocked(admitted...)
	return admitted
}

// strandFollowersLocked tells the oracle that the followers of a node's partitions have not been able to fetch.
func (r *run) strandFollowersLocked(leader int) {
	for probed, p := range r.oracle.partitions {
		if int(r.monitor.row(probed).Leader) == leader {
			r.oracle.leadsWithoutFollowers(p, leader)
		}
	}
}

// release ends a fault that admit returned.
func (r *run) release(f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logf("ends: %s on node %d", f.Kind, f.node)
	f.ended = time.Now()
	r.active = slices.DeleteFunc(r.active, func(other *fault) bool { return other == f })
	r.applyLocked()
	r.disturbLocked(f)
}

// applyLocked makes the machines and the links match the active faults.
func (r *run) applyLocked() {
	for _, n := range r.cluster.Nodes {
		var faults, rejected []string
		for _, f := range r.active {
			if f.node == n.ID && f.kind.Inject != "" {
				faults = append(faults, f.Injection())
			}
			if f.node == n.ID && f.Dir > 0 {
				faults = append(faults, "dir="+r.dirs[n.ID][f.Dir-1])
			}
		}
		for _, peer := range r.cluster.Nodes {
			var link plan.Link
			for _, f := range r.active {
				link.Add(f.event, f.node, n.ID, peer.ID)
			}
			if link.Rejected {
				rejected = append(rejected, r.peerAddrs[peer.ID])
				r.world.Net.Reset(n.Machine().Host, peer.Machine().Host)
			}
			r.world.Net.Change(n.Machine().Host, peer.Machine().Host, func(l *memnet.Link) {
				*l = memnet.Link{Cut: link.Cut, Delay: link.Delay, MaxPacket: link.MaxPacket}
			})
		}
		n.Strike(strings.Join(append(faults, "reject="+strings.Join(rejected, ",")), "\n"))
	}
}

// disturbLocked updates the oracle after faults have begun, changed or ended.
func (r *run) disturbLocked(faults ...*fault) {
	r.followMovesLocked()
	for _, f := range faults {
		d := disturbanceOf(f)
		if d.bound == 0 {
			continue
		}
		if anyStalls(r.active) { // a change of leader takes many syncs
			d.bound = partialBound
		}
		d.bound += f.slowStart(r.active)
		r.oracle.disturb(time.Now(), d)
	}
	r.updateOracleLocked()
}

func (r *run) updateOracleLocked() {
	r.followMovesLocked()
	r.oracle.update(time.Now(), r.conditionLocked, r.Config.Dirs)
}

// conditionLocked implements conditions. A fault of the first log directory affects the whole node.
func (r *run) conditionLocked(node, dir int) (worst condition) {
	for _, f := range r.active {
		switch {
		case !f.affects(node):
		case f.Dir == 0 || f.Dir == dir:
			worst = max(worst, f.leaves)
		case f.Dir == 1:
			worst = max(worst, min(f.leaves, suspect))
		case f.leaves == slow: // a broker is demoted as a whole
			worst = max(worst, slow)
		}
	}
	if r.repairing == node {
		worst = max(worst, suspect)
	}
	return worst
}

func (r *run) kill(_ *fault, n *harness.Node) { n.Kill() }

func (r *run) powerOff(_ *fault, n *harness.Node) {
	n.Machine().Process().PowerOff()
	n.Kill()
}

// stopLimit exceeds every timeout of a controlled shutdown.
const stopLimit = 2 * time.Minute

// stop shuts a node down, and checks that it does so cleanly unless a disk fault excuses it. Until then the
// node may still serve, so the fault leaves it suspect, and only afterwards stopped.
func (r *run) stop(f *fault, n *harness.Node) {
	err := n.Machine().Process().Stop(stopLimit)
	n.Kill()
	r.mu.Lock()
	defer r.mu.Unlock()
	excused := r.hadFaultLocked(f.began.Add(-exitWindow), func(other *fault) bool { return other.mayFailShutdown(n.ID) })
	if err != nil && !excused {
		r.violate("clean stop", "node %d did not shut down cleanly: %v", n.ID, err)
	}
	f.leaves = stopped
	r.disturbLocked(f)
}

func (r *run) start(_ *fault, n *harness.Node) { n.Start() }

// The node may have exited after a disk fault, so the errors of these two mean nothing.
func (r *run) freeze(_ *fault, n *harness.Node) { _ = n.Machine().Process().Signal(syscall.SIGSTOP) }
func (r *run) thaw(_ *fault, n *harness.Node)   { _ = n.Machine().Process().Signal(syscall.SIGCONT) }

// hadFaultLocked reports whether a selected fault has lasted at some time since then.
func (r *run) hadFaultLocked(since time.Time, selected func(*fault) bool) bool {
	return slices.ContainsFunc(r.past, func(f *fault) bool { return selected(f) && f.overlaps(since, time.Now()) })
}

// exitWindow is how long after a disk fault a node may still exit because of it.
const exitWindow = 30 * time.Second

// supervise restarts a node that exited because of its first disk, as a service manager would. Any
// other exit is a violation.
func (r *run) supervise() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range r.members {
		n := r.cluster.Node(node)
		if slices.ContainsFunc(r.active, func(f *fault) bool { return f.node == node && f.kind.Uses == plan.Process }) || n.Alive() {
			continue
		}
		if !r.hadFaultLocked(time.Now().Add(-exitWindow), func(f *fault) bool { return f.mayCauseExit(node) }) {
			r.violate("exit", "node %d exited:%s", node, n.Log(1))
			return
		}
		r.logf("node %d exited, and is started again", node)
		n.Start()
	}
}
