package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/admin"
	"github.com/barnabas-mq/barnabas/server/node/diskguard"
)

// A node with a hung disk still responds on the network, so no other node would replace it. It
// withdraws by itself instead: to the cluster it then looks like a node that is cut off, and the
// usual failover applies. So does a Raft leader that has stepped down, since the link that lost its
// entries also loses its records.
//
// A log directory other than the first is isolated instead, and the node stays in service: its guard
// (package diskguard) fails all operations in it, which takes its replicas offline.
//
// Both need the consent of stepaside.Decide, which weighs them against the state of the other nodes.
//
// A stall is a disk operation that is still pending after some limit, as the vfs.Tracker reports it. After a
// quarter of the stall timeout, the node surveys the others (survey.go). After half, its disk no longer
// counts as working (suspectAfter). After the whole timeout, in two consecutive polls, it may isolate or
// withdraw. The node is replaceable if the other voters have a working majority.

const (
	defaultStallTimeout = 7 * time.Second
	// sharedStallTimeouts is how many stall timeouts a directory stays in service while most brokers
	// stall. Isolating it then lets replicas on intact disks take over its partitions.
	sharedStallTimeouts = 3

	steppedDown = "this node stepped down as Raft leader because the voters received its heartbeats but not its entries: " +
		"check its network for packet loss or an MTU mismatch"
)

// ErrWithdrawn is the response to replica fetches while the node is withdrawn.
var ErrWithdrawn = &peer.Error{Code: peer.CodeBusy, Message: "the broker has withdrawn because a disk or its network is stalled"}

// DiskStallTimeout returns the effective disk.stall.timeout.ms.
func DiskStallTimeout(cfg config.Config) time.Duration {
	return cmp.Or(cfg.Failover.DiskStallTimeout, defaultStallTimeout)
}

// suspectAfter is the age of an operation from which a disk does not count as working. It is half the
// timeout: when shared storage stalls, the nodes do not all notice at the same moment.
func (hm *Monitor) suspectAfter() time.Duration { return DiskStallTimeout(hm.Config) / 2 }

// stallsOlderThan returns, by log directory, the oldest operation that has been pending for longer than limit.
func (hm *Monitor) stallsOlderThan(limit time.Duration) map[string]vfs.DiskStall {
	return stallsByDir(hm.Config.DataDirs, vfs.TrackerOf(hm.Dir.FS).DiskStalls(limit))
}

func stallsByDir(dirs []string, stalls []vfs.DiskStall) map[string]vfs.DiskStall {
	oldest := map[string]vfs.DiskStall{}
	for _, s := range stalls {
		for _, dir := range dirs {
			if strings.HasPrefix(asPrefix(s.Path), asPrefix(dir)) && s.For > oldest[dir].For {
				oldest[dir] = s
			}
		}
	}
	return oldest
}

// asPrefix makes a path absolute and ends it with a separator.
func asPrefix(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return strings.TrimSuffix(path, string(filepath.Separator)) + string(filepath.Separator)
}

// DiskStalls returns the age of the oldest pending operation of every log directory; 0 if it is
// under a second.
func (hm *Monitor) DiskStalls() map[string]time.Duration {
	stalls := hm.stallsOlderThan(time.Second)
	ages := map[string]time.Duration{}
	for _, dir := range hm.Config.DataDirs {
		ages[dir] = stalls[dir].For
	}
	return ages
}

// stallReasons names the disks that have exceeded disk.stall.timeout.ms.
func (hm *Monitor) stallReasons() (why []admin.Reason) {
	stalls := hm.stallsOlderThan(DiskStallTimeout(hm.Config))
	withdrawn := hm.Life.Withdrawn.Load()
	for _, dir := range hm.Config.DataDirs {
		if s, ok := stalls[dir]; ok {
			effect := "this node stays in service, because the other voters have no working majority; it waits for this disk or for theirs"
			if hm.guardOf(dir) != nil {
				effect = "other disks stall too, so its replicas stay online for now, and writes wait"
			}
			if withdrawn {
				effect = "this node is out of service until the disk responds"
			} else if hm.guardOf(dir).Failed() {
				effect = "its replicas are offline until the disk responds"
			}
			why = append(why, admin.Reason{Name: display.ReasonDisk, Serves: !withdrawn,
				Detail: fmt.Sprintf("%s is stalled: %s of %s has been pending for %v; %s",
					dir, s.Op, s.Path, s.For.Round(time.Second), effect)})
		}
	}
	return why
}

// guardOf returns the guard of a log directory, or nil for the first.
func (hm *Monitor) guardOf(dir string) *diskguard.Dir {
	return hm.DiskGuard.Dir(filepath.Join(dir, "partitions"))
}

// isolable reports whether failing its directory releases the caller of an operation.
func (hm *Monitor) isolable(s vfs.DiskStall) bool {
	// Log.TrimPageCache evicts through a raw descriptor, which the guard does not see.
	return s.Op != "evict" && len(stallsByDir(hm.Config.DataDirs[1:], []vfs.DiskStall{s})) > 0
}

// blockingStalls is stallsOlderThan without the operations that were abandoned with their directory.
func (hm *Monitor) blockingStalls(limit time.Duration) map[string]vfs.DiskStall {
	blocking := hm.stallsOlderThan(limit)
	maps.DeleteFunc(blocking, func(dir string, _ vfs.DiskStall) bool { return hm.guardOf(dir).Failed() })
	maps.Copy(blocking, hm.nodeStalls(limit))
	return blocking
}

// nodeStalls is stallsOlderThan with only the operations that cannot be isolated.
func (hm *Monitor) nodeStalls(limit time.Duration) map[string]vfs.DiskStall {
	return stallsByDir(hm.Config.DataDirs, slices.DeleteFunc(vfs.TrackerOf(hm.Dir.FS).DiskStalls(limit), hm.isolable))
}

// isolate fails the stalled log directories after the first, and resumes those that respond again.
// It also tells the partitions which directories wait for a disk.
func (hm *Monitor) isolate(stalled map[string]vfs.DiskStall, brokers stepaside.Tally) {
	suspects := hm.blockingStalls(hm.suspectAfter())
	// While the first directory hangs, isolating another saves no replica, and waiting spares its logs a recovery.
	_, firstHangs := suspects[hm.Config.DataDirs[0]]
	// An abandoned operation may have taken effect, so every log must be recovered. Only a
	// directory that has gone offline guarantees that.
	isOffline := func(dir string) bool {
		return slices.ContainsFunc(hm.DiskInfo(), func(d partition.DiskInfo) bool { return d.Dir == filepath.Clean(dir) && d.Lost != nil })
	}
	for i, dir := range hm.Config.DataDirs {
		guard := hm.guardOf(dir)
		_, suspect := suspects[dir]
		// While a directory waits for a disk, its leaders shrink no ISR, and its followers replace no failed
		// leader.
		hm.Parts.SetDiskHung(i, suspect || firstHangs || guard.Failed())
		s, isStalled := stalled[dir]
		situation := stepaside.Situation{
			Fault:   stepaside.HungDisk,
			Action:  stepaside.Isolate,
			Others:  brokers,
			Lasting: s.For >= sharedStallTimeouts*DiskStallTimeout(hm.Config),
		}
		switch {
		case guard == nil:
		case isStalled && !firstHangs && stepaside.Decide(situation) == stepaside.Go:
			guard.Fail()
		case !isStalled && guard.Failed() && isOffline(dir):
			guard.Resume()
		}
	}
}

// surveyPeers returns what is known about the disks of the other brokers, and whether the other
// voters could do without this node. It asks them only while this node has a fault.
func (hm *Monitor) surveyPeers(ctx context.Context, survey *diskSurvey) (brokers stepaside.Tally, replaceable bool) {
	fault := stepaside.HungDisk
	if hm.metadataFull() != "" {
		fault = stepaside.FullDisk
	} else if len(hm.blockingStalls(hm.suspectAfter()/2)) == 0 {
		survey.forget()
		return brokers, false
	}
	v := hm.Raft.View()
	situation := stepaside.Situation{Fault: fault, Action: stepaside.Withdraw}
	var others []raftmeta.Member
	for _, m := range hm.Raft.Members() {
		if m.Voter {
			situation.Voters++
		}
		if m.ID != hm.Dir.Directory {
			others = append(others, m)
		}
	}
	survey.refresh(ctx, others)
	situation.Others = survey.tally(others, func(m raftmeta.Member) bool { return m.Voter })
	brokers = survey.tally(others, func(m raftmeta.Member) bool {
		b, ok := v.BrokerByDirectory(m.ID)
		return ok && !b.ControllerOnly
	})
	return brokers, stepaside.Decide(situation) == stepaside.Go
}

// WatchDisks isolates stalled log directories. While a stall cannot be isolated and the other nodes
// can take over, it keeps this node withdrawn.
func (hm *Monitor) WatchDisks(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, lease.ReportEvery)
	defer beat.Stop()
	survey := &diskSurvey{ask: hm.askDisks}
	defer survey.calls.Wait()
	// A directory is suspected after one poll and stalled after two, because the first may have
	// counted time during which the process was suspended.
	var suspected, stalled map[string]vfs.DiskStall
	var reads failedReads
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
		brokers, replaceable := hm.surveyPeers(ctx, survey) // first, so that no response is newer than the stalls
		wasSuspected, wasStalled := suspected, stalled
		suspected = hm.stallsOlderThan(DiskStallTimeout(hm.Config))
		stalled = map[string]vfs.DiskStall{}
		for dir, s := range suspected {
			if _, ok := wasSuspected[dir]; ok {
				stalled[dir] = s
			}
		}
		hm.isolate(stalled, brokers)
		blocked := false // by a stall that cannot be isolated
		for dir := range hm.nodeStalls(DiskStallTimeout(hm.Config)) {
			if _, ok := stalled[dir]; ok {
				blocked = true
			}
		}
		hm.replaceable.Store(replaceable)
		withdrawsForDisk := blocked && replaceable
		changed := hm.withdraw(withdrawsForDisk || hm.Raft.SteppedDown()) // before logging: the log may be on the same disk
		for dir, s := range stalled {
			if _, logged := wasStalled[dir]; changed || !logged {
				hm.Log.Error("disk is stalled",
					"dir", dir,
					"operation", s.Op,
					"path", s.Path,
					"pending", s.For.Round(time.Millisecond),
					"withdrawn", withdrawsForDisk)
			}
		}
		for dir := range wasStalled {
			if _, ok := stalled[dir]; !ok {
				hm.Log.Info("disk is responding again", "dir", dir)
			}
		}
		reads.log(hm.Log, vfs.TrackerOf(hm.Dir.FS), hm.Clock.Boot())
	}
}

// withdraw takes this node out of service or returns it. Broker heartbeats, registration and
// replica fetches check Life.Withdrawn.
func (hm *Monitor) withdraw(withdrawn bool) (changed bool) {
	changed = hm.Life.Withdrawn.Swap(withdrawn) != withdrawn
	hm.Raft.Withdraw(withdrawn)
	hm.Ports.Suspend(withdrawn)
	return changed
}
