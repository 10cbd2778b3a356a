package peers

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// This file reads the system clocks of the voters for the node's date.Clock, and reports
// those that are wrong. See docs/dev/design/clocks.md.
//
// The date is the wall-clock time on which a majority of the voters agrees; date.Clock derives it from the
// readings, and retention and expiry use it instead of the system clock.
// In its Status, Confirmed means that a majority has responded, Exact that the date is known to
// within date.Tolerance, and Error is how far this node's system clock is ahead of it.

const (
	methodClock = "node.clock" // returns a response as JSON

	checkInterval = 2 * time.Second  // between polls while a clock is in doubt
	pollInterval  = 10 * time.Second // between polls otherwise
	pollTimeout   = 2 * time.Second  // also bounds the error of a reading
	// readingLifetime is how long a voter that no longer responds keeps counting.
	readingLifetime = 30 * time.Second
)

type response struct {
	Clock int64 // the system clock in Unix milliseconds
}

// ClockDeps holds the dependencies of ClockPoller.
type ClockDeps struct {
	Log     *slog.Logger
	System  clock.Clock
	Date    *date.Clock
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
}

// ClockPoller is the only writer of Date. Its methods are safe for concurrent use.
type ClockPoller struct {
	ClockDeps
	self    id.DirectoryID
	started time.Duration // boot time

	mu       sync.Mutex
	voters   []id.DirectoryID
	readings map[id.DirectoryID]date.Reading // of the other voters
	polling  map[id.DirectoryID]bool         // a call is in flight
}

// NewClockPoller registers an RPC handler, so it must be called before the cluster port starts.
func NewClockPoller(d ClockDeps) *ClockPoller {
	// A node with a wrong clock takes valid certificates for expired.
	d.Cluster.HandleLate(methodClock, func(context.Context, peer.Peer, []byte) ([]byte, error) {
		return json.Marshal(response{d.System.Now().UnixMilli()})
	})
	return &ClockPoller{ClockDeps: d, self: d.Cluster.Self().Directory, started: d.System.Boot(),
		readings: map[id.DirectoryID]date.Reading{}, polling: map[id.DirectoryID]bool{}}
}

// Run polls until ctx ends. A change of the Raft leader also starts a round, because it shows that
// a majority has become reachable.
func (p *ClockPoller) Run(ctx context.Context) error {
	var polls sync.WaitGroup
	defer polls.Wait()
	beat := clock.NewBeat(p.System, checkInterval)
	defer beat.Stop()
	var changes changeLog
	for {
		_, leaderChanged := p.Raft.LeaderChange()
		for _, voter := range p.beginRound(p.Raft.Members()) {
			polls.Go(func() { p.poll(ctx, voter) })
		}
		p.logChange(&changes)
		select {
		case <-ctx.Done():
			return nil
		case <-leaderChanged:
		case <-p.Date.WasSet():
		case <-beat.C:
			beat.Next()
		}
	}
}

// beginRound drops outdated readings, and returns the voters to poll.
func (p *ClockPoller) beginRound(members []raftmeta.Member) (due []id.DirectoryID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.voters = nil
	for _, m := range members {
		if m.Voter {
			p.voters = append(p.voters, m.ID)
		}
	}
	p.publishLocked()
	status, now := p.Date.Status(), p.System.Boot()
	inDoubt := !status.Exact || status.Error != 0
	for _, voter := range p.voters {
		r, known := p.readings[voter]
		if voter != p.self && !p.polling[voter] && (inDoubt || !known || now-r.Boot > pollInterval-checkInterval/2) {
			p.polling[voter], due = true, append(due, voter)
		}
	}
	return due
}

func (p *ClockPoller) publishLocked() {
	now := p.System.Boot()
	maps.DeleteFunc(p.readings, func(d id.DirectoryID, r date.Reading) bool {
		return now-r.Boot > readingLifetime || !slices.Contains(p.voters, d)
	})
	p.Date.Update(date.Survey{
		Voters:    len(p.voters),
		SelfVotes: slices.Contains(p.voters, p.self),
		Others:    slices.Collect(maps.Values(p.readings)),
	})
}

func (p *ClockPoller) poll(ctx context.Context, voter id.DirectoryID) {
	r, err := p.read(ctx, voter)
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.polling, voter); err != nil {
		p.Log.Debug("failed to read the clock of a voter", "voter", voter, "error", err)
		return
	}
	p.readings[voter] = r
	p.publishLocked()
}

// read rounds in favor of a later date, so that a corrected clock never takes a current timestamp for
// a future one.
func (p *ClockPoller) read(ctx context.Context, voter id.DirectoryID) (date.Reading, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	sent := p.System.Boot()
	text, err := p.Cluster.Call(ctx, peer.ToDirectory(voter), methodClock, nil)
	var r response
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err == nil && p.System.Boot()-sent > pollTimeout {
		err = errors.New("this node was suspended during the call")
	}
	return date.Reading{Time: time.UnixMilli(r.Clock + 1), Boot: sent}, err
}
