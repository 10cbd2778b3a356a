package control

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	waitsEvery   = 200 * time.Millisecond
	probeTimeout = 500 * time.Millisecond
	suspectEvery = 50 * time.Millisecond // minimum pause between probe rounds for one broker
)

// probePauses are the delays before successive probes. A dying process may still accept connections
// briefly.
var probePauses = []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond, 80 * time.Millisecond, 200 * time.Millisecond}

// DeathsConfig is what a Deaths needs; Waits and Log may be nil.
type DeathsConfig struct {
	Views state.Source
	Clock clock.Clock
	// Probe is Cluster.ProbeExit: peer.ErrRefused is proof of death.
	Probe func(ctx context.Context, d id.DirectoryID) error
	// Dead is called for each proof, with the Boot time at which the probe began. It must not block.
	Dead func(b id.BrokerID, epoch id.BrokerEpoch, asked time.Duration)
	// Waits returns the brokers that local components want probed. It is polled every waitsEvery,
	// aligned with the broker's reports.
	Waits func() []id.BrokerID
	Log   *slog.Logger
}

// Deaths probes suspected brokers and reports those whose process has exited.
//
// A broker is in probing from Suspect until suspectEvery after its last probe, so each has at most one
// goroutine. suspects holds those for which Run has yet to start it. mu guards both.
type Deaths struct {
	cfg  DeathsConfig
	wake chan struct{} // buffered 1

	mu       sync.Mutex
	suspects []id.BrokerID
	probing  map[id.BrokerID]bool
}

// NewDeaths returns a Deaths that is idle until Run.
func NewDeaths(cfg DeathsConfig) *Deaths {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return &Deaths{cfg: cfg, wake: make(chan struct{}, 1), probing: map[id.BrokerID]bool{}}
}

// PeerLost suspects the peer of a closed connection (peer.OnPeerLost). It does not block.
func (d *Deaths) PeerLost(p peer.Peer) {
	if p.Member && p.Broker >= 0 {
		d.Suspect(p.Broker)
	}
}

// Suspect schedules a probe, unless one is in progress. It does not block.
func (d *Deaths) Suspect(b id.BrokerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.probing[b] {
		return
	}
	d.probing[b] = true
	d.suspects = append(d.suspects, b)
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// Run probes until ctx ends.
func (d *Deaths) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	beat := clock.NewBeat(d.cfg.Clock, waitsEvery)
	defer beat.Stop()
	for {
		d.mu.Lock()
		suspects := d.suspects
		d.suspects = nil
		d.mu.Unlock()
		for _, b := range suspects {
			wg.Go(func() {
				d.probe(ctx, b)
				clock.Sleep(ctx, suspectEvery)
				d.mu.Lock()
				delete(d.probing, b)
				d.mu.Unlock()
			})
		}
		select {
		case <-ctx.Done():
			return nil
		case <-d.wake:
		case <-beat.C:
			beat.Next()
			if d.cfg.Waits != nil {
				for _, b := range d.cfg.Waits() {
					d.Suspect(b)
				}
			}
		}
	}
}

// probe retries until the broker responds or refuses the connection, or probePauses is exhausted.
func (d *Deaths) probe(ctx context.Context, b id.BrokerID) {
	for _, pause := range probePauses {
		if !clock.Sleep(ctx, pause) {
			return
		}
		// Read the epoch before probing, so that a refusal cannot be attributed to a newer process.
		row, ok := d.cfg.Views.View().Broker(b)
		if !ok {
			return
		}
		asked := d.cfg.Clock.Boot()
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		err := d.cfg.Probe(probe, row.Directory)
		cancel()
		switch {
		case err == nil:
			return
		case errors.Is(err, peer.ErrRefused):
			d.cfg.Log.Debug("broker refuses connections on its cluster port", "broker", b, "epoch", row.Epoch)
			d.cfg.Dead(b, row.Epoch, asked)
			return
		}
	}
}
