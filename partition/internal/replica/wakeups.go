package replica

import "github.com/barnabas-mq/barnabas/partition/internal/task"

// wakeups holds who waits for a change of one replica. Replica.mu guards all but the watchers.
//
// Invariant: the replica is in the active list exactly while ticksLeft is above 0.
type wakeups struct {
	hw        watchers    // consumers: see Subscription.WatchReads
	start     watchers    // the log start of a follower has risen, or the role changed
	later     *task.Later // of the goroutine that holds Replica.mu; nil unless it has used lockFor
	ticksLeft uint8
	activate  func() // adds the replica to the active list
}

// touch schedules the replica for the periodic checks of Set.Tick, which skips quiescent replicas.
func (w *wakeups) touch() {
	if w.ticksLeft == 0 {
		w.activate()
	}
	w.ticksLeft = ticksAfterChange
}

// quietTick counts a periodic check that found nothing to wait for.
func (w *wakeups) quietTick() { w.ticksLeft-- }

// lockFor locks r.mu for a goroutine that will run later, which collects the fetches and the writes that can
// proceed. Under a plain lock, they are woken instead.
func (r *Replica) lockFor(later *task.Later) {
	r.mu.Lock()
	r.watch.later = later
}

// unlockFor undoes lockFor.
func (r *Replica) unlockFor() {
	r.watch.later = nil
	r.mu.Unlock()
}
