package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Manager is all replicas of this broker. Its calls may be made from any goroutine, before Run too (they find no partition
// then) and after (ErrNotLeader).
type Manager struct {
	cfg      Config
	deps     Deps
	log      *slog.Logger
	syncs    *syncRounds
	clients  clients
	sessions replicaSessions
	lag      lagClock
	wall     wall
	markers  *markers
	copyIn   throttle // from others
	copyOut  throttle // to others
	hanging  *hanging
	ends     *logEnds      // set before the reconciler runs
	beat     chan struct{} // the housekeeper has been round
	disks    []*disk
	moves    moves
	refused  chan struct{} // a disk is full, or has refused a write
	damaged  chan struct{} // a log has damage, which the scrub is to note
	placing  sync.Mutex    // held while a replica gets its disk
	telling  atomic.Bool   // where replicas lie is being told
	leaving  atomic.Bool   // HandOver was called
	counts   counts
	small    *log.SmallSegments

	stoppingPeers sync.Map     // id.BrokerID -> the id.BrokerEpoch that announced its shutdown
	lastSync      atomic.Int64 // duration of the latest sync

	current atomic.Pointer[state.View] // the newest view handed over
	ready   chan struct{}
	silent  chan struct{}
	work    workQueue
	given   atomic.Pointer[chan struct{}] // closed when the reconciler's newest round has given out its roles

	mu       sync.RWMutex
	replicas map[id.TopicPartition]*replica
	fetchers map[id.BrokerID]*fetcher
	unknown  []UnknownDirectory
	stopped  bool
	synced   bool // when Run ended, all that the logs had was on disk
	// undeleted are topics of which the disk did not let go; tried again every Config.RetryFailed.
	undeleted []deletedTopic
	left      []leftLog // reassigned to other brokers; their logs are to be deleted

	// ctx is Run's, for goroutines that calls and fetches start; set under mu, as is wg's last Add.
	ctx   context.Context
	wg    sync.WaitGroup
	began time.Duration // Boot time at which Run was called: the cluster port is open
}

// New makes a Manager that does nothing until Run.
func New(cfg Config, deps Deps) (*Manager, error) {
	cfg, deps = cfg.withDefaults(), deps.withDefaults()
	if err := errors.Join(cfg.validate(), deps.validate()); err != nil {
		return nil, fmt.Errorf("partition: %w", err)
	}
	deps.FS = vfs.Bounded(deps.FS, cfg.OpenFiles)
	m := &Manager{
		cfg: cfg, deps: deps, log: deps.Logger, syncs: newSyncRounds(), work: newWorkQueue(), ready: make(chan struct{}), silent: make(chan struct{}), beat: make(chan struct{}, 1),
		lag:      newLagClock(deps.Clock.Boot(), 2*cfg.checkEvery()),
		markers:  newMarkers(),
		small:    &log.SmallSegments{Own: 16, Each: 4096, All: 100_000},
		moves:    newMoves(),
		copyIn:   throttle{setting: "follower.replication.throttled.rate"},
		copyOut:  throttle{setting: "leader.replication.throttled.rate"},
		sessions: replicaSessions{of: map[id.BrokerID]*replicaSession{}},
		hanging:  newHanging(),
		refused:  make(chan struct{}, 1),
		damaged:  make(chan struct{}, 1),
		replicas: map[id.TopicPartition]*replica{}, fetchers: map[id.BrokerID]*fetcher{},
	}
	m.wall.begin(deps.Clock)
	for i, d := range cfg.Dirs {
		m.disks = append(m.disks, &disk{m: m, path: d.Path, number: i})
	}
	return m, nil
}

// Run opens what the metadata gives to this broker and serves it until ctx ends; then it closes the logs cleanly and returns when
// every goroutine has ended. Calls that wait are answered ErrNotLeader. An error: the data directory cannot be used.
func (m *Manager) Run(ctx context.Context) error {
	if err := m.prepareDirs(); err != nil {
		return fmt.Errorf("partition: data directory %s: %w", m.disks[0].path, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.mu.Lock()
	m.ctx, m.began = ctx, m.deps.Clock.Boot()
	m.mu.Unlock()
	m.current.CompareAndSwap(nil, m.deps.Views.View()) // unless a newer one was handed over already
	m.SelfChanged()
	m.spawn(m.reconcile)
	m.spawn(func(ctx context.Context) { m.syncs.run(ctx, m.cfg.Workers) })
	m.spawn(m.writeMarkers)
	m.spawn(m.tellMarkers)
	m.spawn(m.endHanging)
	m.spawn(m.housekeep)
	m.spawn(m.keepEnds)
	m.spawn(m.retain)
	m.spawn(m.clean)
	m.spawn(m.watchDisks)
	m.spawn(m.relieveDisks)
	m.spawn(m.moveReplicas)
	m.spawn(m.scrub)
	<-ctx.Done()
	m.mu.Lock()
	m.stopped = true
	m.mu.Unlock()
	m.closeRoles()
	m.wg.Wait()
	m.closeRoles() // of what the reconciler was opening
	close(m.silent)
	m.closeLogs()
	if err := errors.Join(m.noteEnds(m.all()), m.ends.close()); err != nil {
		m.log.Warn("failed to checkpoint log end offsets at shutdown", slog.Any("error", err))
	}
	for _, d := range m.disks {
		d.closed.Close() // if there was no first round
		if d.volume != nil {
			_ = d.volume.Close() // it was only read
		}
	}
	return nil
}

// spawn runs fn on a goroutine that Run waits for; not at all before Run or after its end.
func (m *Manager) spawn(fn func(context.Context)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped || m.ctx == nil {
		return
	}
	ctx := m.ctx
	m.wg.Go(func() { fn(ctx) })
}

// closeRoles answers whoever waits.
func (m *Manager) closeRoles() {
	for _, r := range m.all() {
		r.appendMu.Lock()
		r.mu.Lock()
		r.leaveRoleLocked(fmt.Errorf("%w: %w", ErrNotLeader, ErrStopped))
		r.s.role = gone
		r.mu.Unlock()
		r.appendMu.Unlock()
	}
}

// closeLogs closes the logs in order, and notes for the next start how they are.
func (m *Manager) closeLogs() {
	var lacking atomic.Bool
	syncAll(slices.DeleteFunc(m.all(), func(r *replica) bool { return r.s.log == nil || r.s.log.SyncedEnd() == r.s.log.LogEnd() }), m.cfg.Workers)
	closing := map[*disk]*log.Closing{}
	for _, d := range m.disks {
		if d.lost.Load() != nil {
			lacking.Store(true)
		} else if d.closed == nil { // else not all logs are open yet, and what the last stop wrote still counts
			closing[d] = log.CloseAll(m.deps.FS, d.path)
		}
	}
	InParallel(m.all(), m.cfg.Workers, func(r *replica) {
		r.appendMu.Lock()
		defer r.appendMu.Unlock()
		if r.s.log == nil {
			lacking.Store(true) // nobody knows what it has
			return
		}
		shut := r.s.log.Close
		if c := closing[r.disk]; c != nil && r.s.damagedAt < 0 {
			shut = func() error { return c.Close(r.s.log) }
		}
		if err := errors.Join(shut(), r.s.log.Failed()); err != nil {
			r.logger.Error("log not closed cleanly", slog.Any("error", err))
			lacking.Store(true)
		}
	})
	for d, c := range closing {
		if err := c.End(); err != nil {
			m.log.Warn("failed to record a clean shutdown; the logs will be scanned at the next start", slog.String("directory", d.path), slog.Any("error", err))
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.synced = !lacking.Load()
}

// Synced tells, when Run has ended, whether all that the logs had was on disk by then.
func (m *Manager) Synced() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.synced
}

func (m *Manager) all() []*replica {
	m.mu.RLock()
	defer m.mu.RUnlock()
	out := make([]*replica, 0, len(m.replicas))
	for _, r := range m.replicas {
		out = append(out, r)
	}
	return out
}

// settings are those of this broker that were made while it ran.
func (m *Manager) settings() state.BrokerSettings {
	self, _ := m.deps.Self()
	return m.view().BrokerSettings(self)
}

// view is the newest view that was handed over; never nil after Run began.
func (m *Manager) view() *state.View {
	if v := m.current.Load(); v != nil {
		return v
	}
	return m.deps.Views.View()
}

// find returns the replica or nil.
func (m *Manager) find(tp id.TopicPartition) *replica {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.replicas[tp]
}

// replica finds the replica of a partition, or says which error a client is to see.
func (m *Manager) replica(topic string, partition int32) (*replica, error) {
	if r := m.find(id.TopicPartition{Topic: topic, Partition: partition}); r != nil {
		return r, nil
	}
	if _, ok := m.view().Partition(topic, partition); ok {
		return nil, fmt.Errorf("%w: %s-%d has no open replica on this broker", ErrNotLeader, topic, partition)
	}
	return nil, fmt.Errorf("%w: %s-%d", ErrUnknownTopicOrPartition, topic, partition)
}

// replicaByID is replica for a topic that its client may know by an id; a zero id stands for any topic of the name. A topic that was
// made again under the name is another one.
func (m *Manager) replicaByID(topic string, tid id.TopicID, partition int32) (*replica, error) {
	if tid == (id.TopicID{}) {
		return m.replica(topic, partition)
	}
	if topic == "" {
		return nil, fmt.Errorf("%w: %s", ErrUnknownTopicID, tid)
	}
	r, err := m.replica(topic, partition)
	if err == nil && r.topicID != tid {
		return nil, fmt.Errorf("%w: %s (topic %s has ID %s)", ErrUnknownTopicID, tid, topic, r.topicID)
	}
	return r, err
}

// ApplyChanges takes in one applied Raft entry: the view after it and its changes. The node calls it synchronously, entry by
// entry, in order, before it calls itself applied: from its return on, nothing is answered by an older leader epoch. It touches
// no disk and waits for none.
func (m *Manager) ApplyChanges(v *state.View, changes []state.Change) {
	m.current.Store(v)
	m.wall.heard(v.WallMs(), m.deps.Clock.Boot())
	for i := range changes {
		c := &changes[i]
		switch c.Kind {
		case state.TopicDeleted:
			m.work.delete(c.Topic, c.TopicID)
			m.fenceTopic(c)
		case state.TopicCreated, state.TopicGrown:
			m.work.topic(c.Topic)
		case state.PartitionChanged:
			tp := id.TopicPartition{Topic: c.Topic, Partition: c.Partition}
			m.fence(v, tp, c.TopicID)
			m.work.partition(tp)
		case state.MarkerDue:
			m.markers.add(id.TopicPartition{Topic: c.Topic, Partition: c.Partition}, c.Name)
		case state.ConfigCreated, state.ConfigData, state.ConfigDeleted:
			switch c.Type {
			case "topics":
				m.work.config(c.Name)
			case "brokers":
				m.work.everything()
			}
		case state.BrokerRegistered, state.BrokerFenced:
			m.work.broker(c.Broker)
		}
	}
	m.work.wake()
}

// Reset takes in a whole view, of which no changes are known: at the start, and after a snapshot was restored.
func (m *Manager) Reset(v *state.View) {
	m.current.Store(v)
	for _, r := range m.all() {
		m.fence(v, r.tp, r.topicID)
		m.oweMarkers(r) // transactions may have ended meanwhile
	}
	m.work.everything()
	m.work.wake()
}

// Ready is closed when every log that the metadata gave to this broker was opened (or failed to) for the first time. It needs the
// broker's id from Self, not its epoch: a node that knows its id from the metadata can open its logs, which may take long after
// a crash, before it registers and gets leaderships.
func (m *Manager) Ready() <-chan struct{} { return m.ready }

// Silent is closed when no replica answers any more, at the end of Run. The logs are closed after that, which may take seconds.
func (m *Manager) Silent() <-chan struct{} { return m.silent }

// SelfChanged says that Self returns something new, after a registration: leaderships of the new incarnation begin.
func (m *Manager) SelfChanged() {
	m.work.everything()
	m.work.wake()
}

// fence hands a replica its newest row, so that what it answers by an older one stops now; the role follows later.
func (m *Manager) fence(v *state.View, tp id.TopicPartition, topic id.TopicID) {
	r := m.find(tp)
	if r == nil || r.topicID != topic {
		return
	}
	if row, ok := v.Partition(tp.Topic, tp.Partition); ok {
		if t, ok := v.Topic(tp.Topic); ok && t.ID == topic {
			r.fence(row)
			return
		}
	}
	r.fence(deletedRow)
}

// fence never goes back: the reconciler may hand over a row that is older than one just applied.
func (r *replica) fence(row *state.Partition) {
	for {
		old := r.row.Load()
		if old.Epoch >= row.Epoch || r.row.CompareAndSwap(old, row) {
			return
		}
	}
}

// deletedRow is the row of a partition that has none.
var deletedRow = &state.Partition{Leader: id.NoBroker, LeaderEpoch: 1<<31 - 1, Epoch: 1<<31 - 1}

func (m *Manager) fenceTopic(c *state.Change) {
	for p := range c.Partition { // of a deleted topic: how many it had
		if r := m.find(id.TopicPartition{Topic: c.Topic, Partition: p}); r != nil && r.topicID == c.TopicID {
			r.fence(deletedRow)
		}
	}
}

// ProvenDead says that an incarnation of a broker surely runs no more (its port refuses connections, it said goodbye): leaders
// need not wait for its leases. It never renews a lease. Proofs that the metadata holds are noticed without it.
func (m *Manager) ProvenDead(b id.BrokerID, epoch id.BrokerEpoch, _ time.Duration) {
	for _, r := range m.all() {
		r.mu.Lock()
		if r.s.role == leading {
			if m.brokerEpoch(b) <= epoch {
				r.s.lead.right.Gone(b)
			}
			r.s.hwWatch.wake()
		}
		r.mu.Unlock()
	}
}

// WaitsFor returns the brokers whose death is worth a proof (ProvenDead): new leaders here wait for them before they answer.
func (m *Manager) WaitsFor() []id.BrokerID {
	seen := map[id.BrokerID]bool{}
	var out []id.BrokerID
	now := m.deps.Clock.Boot()
	for _, r := range m.all() {
		var of []id.BrokerID
		r.mu.Lock()
		if r.s.role == leading && r.s.lead.right.ServesFrom() > now {
			of = r.s.lead.right.Waits()
		}
		r.mu.Unlock()
		for _, b := range of {
			if !seen[b] {
				seen[b] = true
				out = append(out, b)
			}
		}
	}
	return out
}

// housekeep shrinks ISRs, opens failed replicas again, repeats failed deletions, forgets idle producers, and notices a new incarnation.
func (m *Manager) housekeep(ctx context.Context) {
	beat := clock.NewBeat(m.deps.Clock, m.cfg.checkEvery())
	defer beat.Stop()
	_, epoch := m.deps.Self()
	expire, expiry := m.logNow()+expireEvery.Milliseconds(), int64(0)
	deletes := m.deps.Clock.Boot() + m.cfg.RetryFailed
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		if _, e := m.deps.Self(); e != epoch {
			epoch = e
			m.SelfChanged()
		}
		now, logNow := m.deps.Clock.Boot(), m.logNow()
		m.lag.check(now)
		if now >= deletes {
			deletes = now + m.cfg.RetryFailed
			m.deleteAgain()
		}
		expiring := logNow >= expire
		if expiring {
			expire = logNow + expireEvery.Milliseconds()
			expiry = int64(m.settings().Number("producer.id.expiration.ms", float64(m.cfg.ProducerExpiry.Milliseconds())))
		}
		select {
		case m.beat <- struct{}{}:
		default:
		}
		for _, r := range m.all() {
			r.mu.Lock()
			r.compareLocked()
			r.considerISRLocked(now)
			r.noteRightLocked(now)
			again := r.s.role == failed && now >= r.s.retryAt
			l := r.s.log
			r.mu.Unlock()
			if l != nil {
				l.Forget()
			}
			if expiring && l != nil {
				l.ExpireProducers(logNow - expiry)
			}
			if again {
				m.work.partition(r.tp)
				m.work.wake()
			}
		}
	}
}

// expireEvery is how often idle producers are looked for.
const expireEvery = 10 * time.Minute

// logNow is the time that logs are told, in milliseconds: the cluster's, so that no jump of a wall clock expires a producer.
func (m *Manager) logNow() int64 { return m.view().ClockMs() }

// deleteAgain queues what could not be deleted.
func (m *Manager) deleteAgain() {
	m.mu.Lock()
	again := m.undeleted
	m.undeleted = nil
	m.mu.Unlock()
	for _, d := range again {
		m.work.delete(d.name, d.id)
	}
	if len(again) > 0 {
		m.work.wake()
	}
}

// prepareDirs makes the directories ready. Without the first there is nothing.
func (m *Manager) prepareDirs() (err error) {
	for i, d := range m.disks {
		if why := m.cfg.Dirs[i].Lost; why != nil {
			d.lose(why, true)
		} else if err := d.open(); err != nil && i == 0 {
			return err
		} else if err != nil {
			d.lose(err, false)
		}
	}
	m.ends, err = openLogEnds(m.deps.FS, m.cfg.EndsDir)
	return err
}
