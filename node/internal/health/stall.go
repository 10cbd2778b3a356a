package health

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/console"
	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/node/config"
	"github.com/barnabas-mq/barnabas/node/internal/peers"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// A node with a hung disk still responds on the network, so no other node would replace it. It
// withdraws by itself instead: to the cluster it then looks like a node that is cut off, and the
// usual failover applies. So does a Raft leader that has stepped down, since the link that lost its
// entries also loses its records.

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
	return stallsByDir(hm.Config.DataDirs, vfs.Stalled(limit))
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
	effect := "this node stays in service until other nodes can take over"
	if withdrawn {
		effect = "this node is out of service until the disk responds"
	}
	for _, dir := range hm.Config.DataDirs {
		if s, ok := stalls[dir]; ok {
			why = append(why, console.Reason{Name: "disk", Serves: !withdrawn,
				Detail: fmt.Sprintf("%s is stalled: %s of %s has been pending for %v; %s", dir, s.Op, s.Path, s.For.Round(time.Second), effect)})
		}
	}
	return why
}

// WatchDisks keeps this node withdrawn while one of its disks is stalled and the other nodes can take over.
func (hm *Monitor) WatchDisks(ctx context.Context) error {
	beat := clock.NewBeat(hm.Clock, lease.ReportEvery)
	defer beat.Stop()
	polls := 0 // consecutive polls that found a stall
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat.C:
			beat.Next()
		}
		reasons, wasStalled := hm.stallReasons(), polls > 1
		if polls++; len(reasons) == 0 {
			polls = 0
		}
		stalled := polls > 1 // the first poll may have counted time during which the process was suspended
		replaceable := (stalled || hm.metadataFull() != "") && quorumWithout(ctx, hm.Dir.Directory, hm.Raft.Members(), hm.disksWork)
		hm.replaceable.Store(replaceable)
		changed := hm.withdraw(stalled && replaceable || hm.Raft.SteppedDown()) // before logging: the log may be on the same disk
		switch {
		case stalled && (changed || !wasStalled):
			for dir, s := range hm.stalls(StallTimeout(hm.Config)) {
				hm.Log.Error("disk is stalled", "dir", dir, "operation", s.Op, "path", s.Path, "pending", s.For.Round(time.Millisecond), "withdrawn", replaceable)
			}
		case wasStalled && !stalled:
			hm.Log.Info("disk is responding again")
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
	if len(hm.stalls(StallTimeout(hm.Config)/2)) > 0 || hm.metadataFull() != "" {
		return nil, nil
	}
	return []byte(disksOK), nil
}
