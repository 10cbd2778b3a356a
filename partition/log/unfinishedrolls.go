package log

import "sync"

// unfinishedRolls are the rolls whose files are written but not durable. It is safe for concurrent use.
//
// Invariant: rolls are finished one at a time and in order, and none after the log has failed.
type unfinishedRolls struct {
	logFiles
	durability *durability // of the log, which an error fails
	manual     bool        // a test calls finish

	mu       sync.Mutex
	queue    []stagedRoll  // oldest first
	finished chan struct{} // closed when the queue is empty; nil unless somebody is working on it
}

// full reports whether the next roll must wait for the others.
func (u *unfinishedRolls) full() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.queue) >= maxUnfinishedRolls
}

// idle reports whether all rolls have ended.
func (u *unfinishedRolls) idle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.queue) == 0
}

// add finishes a roll in the background. slots is Config.RollSlots.
func (u *unfinishedRolls) add(r stagedRoll, slots chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.queue = append(u.queue, r)
	if !u.manual {
		go u.finishWithSlot(slots)
	}
}

// finishWithSlot waits for a slot, because the partitions of a topic roll at about the same time,
// and their syncs would delay the appends that have yet to roll. Other callers of finish need none.
func (u *unfinishedRolls) finishWithSlot(slots chan struct{}) {
	if slots != nil {
		slots <- struct{}{}
		defer func() { <-slots }()
	}
	_ = u.finish() // an error fails the log
}

// finish makes the files of all earlier rolls durable. After an error the log has failed.
//
// The first caller works through the queue, and concurrent callers wait for it.
func (u *unfinishedRolls) finish() error {
	u.mu.Lock()
	if finished := u.finished; finished != nil {
		u.mu.Unlock()
		<-finished
		return u.durability.failure()
	}
	defer u.mu.Unlock()
	u.finished = make(chan struct{})
	for len(u.queue) > 0 && u.durability.failure() == nil {
		r := u.queue[0]
		u.mu.Unlock() // appends may add rolls during the syncs
		err := u.finishRoll(r)
		if err != nil {
			_ = u.durability.fail("finish a segment roll", err)
		}
		u.mu.Lock()
		u.queue = u.queue[1:] // only now, so that idle and full count a roll in progress
	}
	close(u.finished)
	u.queue = nil
	u.finished = nil
	return u.durability.failure()
}
