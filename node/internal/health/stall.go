package health

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/internal/diskguard"
	"github.com/barnabas-mq/barnabas/node/internal/peers"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// A node with a hung disk still responds on the network, so no other node would replace it. It
// withdraws by itself instead: to the cluster it then looks like a node that is cut off, and the
// usual failover applies. So does a Raft leader that has stepped down, since the link that lost its
// entries also loses its records.
//
// A log directory other than the first is failed on its own instead, and the node stays in service.

const (
	// methodDisks asks whether a node's disks work. The response is disksOK or empty.
	methodDisks = "node.disks"
	disksOK     = "ok"

	defaultStallTimeout = 7 * time.Second

	steppedDown = "this node stepped down as Raft leader because the voters received its heartbeats but not its entries: check its network for packet loss or an MTU mismatch"
)

// ErrWithdrawn is the response to replica fetches while the node is withdrawn.
var ErrWithdrawn = &cluster.Error{Code: cluster.CodeBusy, Message: "the broker has withdrawn because a disk or its network is stalled"}

// StallTimeout returns the effective disk.stall.timeout.ms.
func StallTimeout(cfg config.Config) time.Duration {
	return cmp.Or(cfg.Failover.DiskStallTimeout, defaultStallTimeout)
}

// stalls returns, by log directory, the oldest operation that has been pending for longer than limit.
func (hm *Monitor) stalls(limit time.Duration) map[string]vfs.Stall {
	return stallsByDir(hm.Config.DataDirs, vfs.TrackerOf(hm.Dir.FS).Stalled(limit))
}

func stallsByDir(dirs []string, stalls []vfs.Stall) map[string]vfs.Stall {
	oldest := map[string]vfs.Stall{}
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
	stalls, ages := hm.stalls(time.Second), map[string]time.Duration{}
	for _, dir := range hm.Config.DataDirs {
		ages[dir] = stalls[dir].For
	}
	return ages
}

// stallReasons names the disks that have exceeded disk.stall.timeout.ms.
func (hm *Monitor) stallReasons() (why []console.Reason) {
	stalls, withdrawn := hm.stalls(StallTimeout(hm.Config)), hm.Life.Withdrawn.Load()
	for _, dir := range hm.Config.DataDirs {
		if s, ok := stalls[dir]; ok {
			effect := "this node stays in service until other nodes can take over"
			if withdrawn {
				effect = "this node is out of service until the disk responds"
			} else if hm.guardOf(dir).Failed() {
				effect = "its replicas are offline until the disk responds"
			}
			why = append(why, console.Reason{Name: "disk", Serves: !withdrawn,
				Detail: fmt.Sprintf("%s is stalled: %s of %s has been pending for %v; %s", dir, s.Op, s.Path, s.For.Round(time.Second), effect)})
		}
	}
	return why
}

// guardOf returns the guard of a log directory, or nil for the first.
func (hm *Monitor) guardOf(dir string) *diskguard.Dir {
	return hm.DiskGuard.Dir(filepath.Join(dir, "partitions"))
}

// blockingStalls is stalls without the operations that were abandoned with their directory.
func (hm *Monitor) blockingStalls(limit time.Duration) map[string]vfs.Stall {
	all := vfs.TrackerOf(hm.Dir.FS).Stalled(limit)
	blocking := stallsByDir(hm.Config.DataDirs, all)
	// Log.TrimPageCache evicts through a raw descriptor, so the guard cannot release its caller.
	unguarded := stallsByDir(hm.Config.DataDirs, slices.DeleteFunc(all, func(s vfs.Stall) bool { return s.Op != "evict" }))
	for dir := range blocking {
		if _, stuck := unguarded[dir]; !stuck && hm.guardOf(dir).Failed() {
			delete(blocking, dir)
		}
	}
	return blocking
}

// isolate fails the stalled log directories after the first, and resumes those that respond again.
func (hm *Monitor) isolate(stalled map[string]vfs.Stall) {
	for _, dir := range hm.Config.DataDirs[1:] {
		guard := hm.guardOf(dir)
		if _, ok := stalled[dir]; ok {
			// If all storage hangs, no replica is saved, and waiting spares the logs a recovery.
			if _, firstHangs := hm.stalls(StallTimeout(hm.Config) / 2)[hm.Config.DataDirs[0]]; !firstHangs {
				guard.Fail()
			}
			continue
		}
		// An abandoned operation may have taken effect, so every log must be recovered. Only a
		// directory that has gone offline guarantees that.
		offline := func(d partition.DiskInfo) bool { return d.Dir == filepath.Clean(dir) && d.Lost != nil }
		if guard.Failed() && slices.ContainsFunc(hm.DiskInfo(), offline) {
			guard.Resume()
		}
	}
}

// WatchDisks isolates stalled log directories. While a stall cannot be isolated and the other nodes
// can take over, it keeps this node withdrawn.
func (hm *Monitor) WatchDisks(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, lease.ReportEvery)
	defer beat.Stop()
	// A directory is suspected after one poll and stalled after two, because the first may have
	// counted time during which the process was suspended.
	var suspected, stalled map[string]vfs.Stall
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
		wasSuspected, wasStalled := suspected, stalled
		suspected, stalled = hm.stalls(StallTimeout(hm.Config)), map[string]vfs.Stall{}
		for dir, s := range suspected {
			if _, ok := wasSuspected[dir]; ok {
				stalled[dir] = s
			}
		}
		hm.isolate(stalled)
		blocked := false
		for dir := range hm.blockingStalls(StallTimeout(hm.Config)) {
			if _, ok := stalled[dir]; ok {
				blocked = true
			}
		}
		replaceable := (blocked || hm.metadataFull() != "") && quorumWithout(ctx, hm.Dir.Directory, hm.Raft.Members(), hm.disksWork)
		hm.replaceable.Store(replaceable)
		changed := hm.withdraw(blocked && replaceable || hm.Raft.SteppedDown()) // before logging: the log may be on the same disk
		for dir, s := range stalled {
			if _, logged := wasStalled[dir]; changed || !logged {
				hm.Log.Error("disk is stalled", "dir", dir, "operation", s.Op, "path", s.Path, "pending", s.For.Round(time.Millisecond), "withdrawn", blocked && replaceable)
			}
		}
		for dir := range wasStalled {
			if _, ok := stalled[dir]; !ok {
				hm.Log.Info("disk is responding again", "dir", dir)
			}
		}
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

// quorumWithout reports whether a majority of the voters is healthy without self.
func quorumWithout(ctx context.Context, self id.DirectoryID, members []raftmeta.Member, healthy func(context.Context, id.DirectoryID) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	results, voters := make(chan bool, len(members)), 0
	for _, m := range members {
		if m.Voter {
			voters++
			go func() { results <- m.ID != self && healthy(ctx, m.ID) }()
		}
	}
	count := 0
	for range voters {
		if <-results {
			count++
		}
		if count > voters/2 {
			return true
		}
	}
	return false
}

// disksWork asks another node. Version 0.1.0 lacks the method and counts as healthy.
func (hm *Monitor) disksWork(ctx context.Context, d id.DirectoryID) bool {
	response, err := hm.Cluster.Call(ctx, cluster.ToDirectory(d), methodDisks, nil)
	return string(response) == disksOK || cluster.CodeOf(err) == cluster.CodeNoMethod
}

// handleDisks uses half the timeout: when shared storage stalls, the nodes do not all notice at the
// same moment.
func (hm *Monitor) handleDisks(context.Context, cluster.Peer, []byte) ([]byte, error) {
	if len(hm.blockingStalls(StallTimeout(hm.Config)/2)) > 0 || hm.metadataFull() != "" {
		return nil, nil
	}
	return []byte(disksOK), nil
}
