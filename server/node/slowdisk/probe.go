package slowdisk

import (
	"errors"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const (
	probeFile  = ".sync-probe.tmp"
	probeBytes = 4096
	// probeWait bounds a measurement. A sync that is still pending counts with its age.
	probeWait = roundInterval * 3 / 4
	// probeReuse is how long a measurement serves further callers, so that the number of syncs does
	// not grow with the number of nodes.
	probeReuse = roundInterval / 2
	// schedulerStep is the interval at which scheduling delay is sampled during a measurement.
	schedulerStep = 5 * time.Millisecond
)

// measurement describes the slowest log directory. It is the response of methodProbe.
type measurement struct {
	Dir        string        `json:"dir"` // empty if no directory accepts writes
	Took       time.Duration `json:"took"`
	Scheduling time.Duration `json:"scheduling"` // see outlierRound
}

// prober times a small write and sync in each log directory. It is safe for concurrent use, and does
// not block on a hung disk.
// pending holds the latest probe of each directory. No other starts there until it has finished, so a hung
// disk costs one goroutine.
type prober struct {
	fs   vfs.FS
	dirs func() []string

	mu      sync.Mutex // held throughout a measurement
	pending map[string]*probe
	last    measurement
	begun   time.Time // of last
	ended   time.Time
}

// probe is one write and sync. took and err are valid once done is closed.
type probe struct {
	begun time.Time
	done  chan struct{}
	took  time.Duration
	err   error
}

func (p *probe) finished() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *prober) measure() measurement {
	asked := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	// The first operand holds for a caller that waited for the lock during the last measurement.
	if asked.Before(p.ended) || asked.Sub(p.begun) < probeReuse {
		return p.last
	}
	dirs := p.dirs()
	p.begun, p.last = time.Now(), measurement{}
	for _, dir := range dirs {
		if previous := p.pending[dir]; previous == nil || previous.finished() {
			p.pending[dir] = p.start(dir)
		}
	}
	for _, dir := range dirs {
		running := p.pending[dir]
		// The write and the sync may each have waited for a CPU on their return.
		p.last.Scheduling = max(p.last.Scheduling, 2*running.await(p.begun.Add(probeWait)))
		took := time.Since(running.begun)
		if running.finished() {
			if took = running.took; running.err != nil {
				continue // full and failed disks have their own handling
			}
		}
		if took >= p.last.Took {
			p.last.Dir, p.last.Took = dir, took
		}
	}
	p.ended = time.Now()
	return p.last
}

// await waits for the probe or the deadline, and returns the longest time that a runnable goroutine
// had to wait meanwhile.
func (p *probe) await(deadline time.Time) (delay time.Duration) {
	for last := time.Now(); ; {
		time.Sleep(schedulerStep)
		runtime.Gosched() // queues like a goroutine that returns from a system call; timers have priority
		finished, now := p.finished(), time.Now()
		delay, last = max(delay, now.Sub(last)-schedulerStep), now
		if finished || now.After(deadline) {
			return delay
		}
	}
}

func (p *prober) start(dir string) *probe {
	running := &probe{begun: time.Now(), done: make(chan struct{})}
	go func() {
		defer close(running.done)
		running.took, running.err = timeSync(p.fs, filepath.Join(dir, probeFile))
	}()
	return running
}

func timeSync(fs vfs.FS, name string) (time.Duration, error) {
	f, err := fs.Create(name)
	if err != nil {
		return 0, err
	}
	data, begun := make([]byte, probeBytes), time.Now()
	if _, err = f.WriteAt(data, 0); err == nil {
		err = f.Sync()
	}
	took := time.Since(begun)
	return took, errors.Join(err, f.Close(), fs.Remove(name))
}
