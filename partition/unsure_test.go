package partition

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func withTimeouts(session, raftHeartbeat time.Duration) Config {
	return Config{ReplacedAfter: lease.ReplacedAfter(session, raftHeartbeat), IsolatedAfter: lease.IsolatedAfter(session, raftHeartbeat)}
}

// A node that is both controller and follower ends both kinds of lease when it pauses.
func TestUnsureLeaderHoldsWritesForTheConfiguredTimeouts(t *testing.T) {
	for _, timeouts := range [][2]time.Duration{{9 * time.Second, 6 * time.Second}, {9 * time.Second, 0}, {0, 6 * time.Second}} {
		t.Run(fmt.Sprint(timeouts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tenRecords(t, withTimeouts(timeouts[0], timeouts[1]))
				leader := c.leader("t", 0)
				c.noQuorum.Store(true)
				c.brokers[3].unreachable.Store(leader.id, true)
				results := make(chan error, 3)
				for range cap(results) {
					time.Sleep(2100 * time.Millisecond)
					must(t, leader.produce("t", 0, 0, 0, batchOf(t, "acks=0")).Err)
					go func() { results <- leader.produce("t", 0, 1, time.Second, batchOf(t, "acks=1")).Err }()
				}
				synctest.Wait()
				if len(results) > 0 {
					t.Fatalf("a leader without a lease responded: %v", <-results)
				}
				c.noQuorum.Store(false)
				time.Sleep(100 * time.Millisecond)
				if len(results) < cap(results) {
					t.Errorf("%d writes were released when the lease returned", len(results))
				}
				for range cap(results) {
					must(t, <-results)
				}

				c.noQuorum.Store(true)
				time.Sleep(20 * time.Second)
				for acks := range int16(2) {
					if err := leader.produce("t", 0, acks, time.Second, batchOf(t, "late")).Err; !errors.Is(err, ErrNotLeader) {
						t.Errorf("acks=%d after the timeouts: %v", acks, err)
					}
				}
			})
		})
	}
}

// A leader that is cut off is replaced after the session timeout, however long an election may take.
func TestIsolatedBrokerDoesNotWaitForAnElection(t *testing.T) {
	for _, connected := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := tenRecords(t, withTimeouts(9*time.Second, 6*time.Second))
			leader := c.leader("t", 0)
			c.noQuorum.Store(true)
			c.brokers[3].unreachable.Store(leader.id, true)
			c.brokers[2].unreachable.Store(leader.id, true)
			leader.isolated.Store(!connected)
			time.Sleep(3 * time.Second)
			results := make(chan error, 2)
			for acks, want := range map[int16]error{1: ErrRequestTimedOut, -1: ErrNotLeader} { // both are in the log
				go func() {
					err := leader.produce("t", 0, acks, time.Minute, batchOf(t, "held")).Err
					if !errors.Is(err, want) {
						t.Errorf("connected: %t: acks=%d: %v, want %v", connected, acks, err, want)
					}
					results <- err
				}()
			}
			time.Sleep(5 * time.Second)
			if len(results) > 0 {
				t.Fatalf("connected: %t: a write ended within the session timeout: %v", connected, <-results)
			}
			time.Sleep(5 * time.Second)
			if replaced := leader.m.Replaced("t", 0); replaced == connected || (len(results) == 0) != connected {
				t.Errorf("connected: %t: after the session timeout, replaced = %t and %d writes have ended", connected, replaced, len(results))
			}
			if err := leader.produce("t", 0, 0, 0, batchOf(t, "new")).Err; (err == nil) != connected {
				t.Errorf("connected: %t: a write after the session timeout: %v", connected, err)
			}
			for range cap(results) {
				<-results
			}
		})
	}
}

// A producer gives up on a held write and sends a later one, which must not overtake it.
func TestHeldWritesAreAppendedOnArrival(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := tenRecords(t, withTimeouts(18*time.Second, 0))
			leader := c.leader("t", 0)
			c.noQuorum.Store(true)
			c.brokers[2].unreachable.Store(leader.id, true)
			c.brokers[3].unreachable.Store(leader.id, true)
			time.Sleep(3 * time.Second)
			results := make([]AppendResult, 4)
			var writes sync.WaitGroup
			for i := range results {
				writes.Go(func() { results[i] = leader.produce("t", 0, 1, time.Minute, batchOf(t, "v")) })
				time.Sleep(37 * time.Millisecond)
			}
			if replaced {
				c.fence(leader.id, false)
			} else {
				c.noQuorum.Store(false)
			}
			writes.Wait()
			for i, res := range results {
				if replaced && !errors.Is(res.Err, ErrRequestTimedOut) {
					t.Errorf("write %d is in the log of a replaced leader, and got %v", i, res.Err)
				}
				if !replaced && int(res.BaseOffset) != 10+i {
					t.Errorf("write %d got offset %d (%v)", i, res.BaseOffset, res.Err)
				}
			}
		})
	}
}

func TestLeaderAcknowledgesNothingAfterAFreeze(t *testing.T) {
	for _, duringAppend := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := tenRecords(t, Config{})
			leader := c.leader("t", 0)
			leader.holdMetadata(true)
			c.brokers[2].unreachable.Store(leader.id, struct{}{}) // the final fetch would stop its appends
			c.fence(leader.id, false)
			synctest.Wait()
			freeze := func(op vfs.Op) error {
				if op.Kind == vfs.OpWriteAt && strings.HasSuffix(op.Name, ".log") {
					c.clock.jump.Store(int64(time.Minute))
				}
				return nil
			}
			leader.writeCachedRecords() // the next append writes to the file too
			leader.fault.Store(&freeze)
			if !duringAppend {
				c.clock.jump.Store(int64(time.Minute))
			}
			want := ErrRequestTimedOut // the record is in the log
			if err := leader.produce("t", 0, 1, time.Minute, batchOf(t, "the successor lacks it")).Err; !errors.Is(err, want) {
				t.Errorf("frozen during the append: %t: %v, want %v", duringAppend, err, want)
			}
		})
	}
}

// A hung directory may go offline, and the followers' disks may be hung too.
func TestLeaderWithAHungDiskHoldsAcksOneUntilItsFollowersHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tenRecords(t, Config{})
		leader := c.leader("t", 0)
		defer leader.hang(vfs.OpSync, "data/")()
		leader.m.SetDiskHung(0, true)
		releaseFollower := c.brokers[3].hang(vfs.OpSync, "data/")
		result := make(chan error, 1)
		go func() { result <- leader.produce("t", 0, 1, time.Minute, batchOf(t, "v")).Err }()
		time.Sleep(15 * time.Second)
		if len(result) > 0 {
			t.Error("the leader responded before a follower had the record")
		}
		releaseFollower()
		must(t, <-result)
	})
}
