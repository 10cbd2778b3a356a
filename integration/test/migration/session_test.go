package migration

import (
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

// holdLock opens a session that holds a lock, watches it, and keeps creating sequential znodes. The
// returned function ends it, and checks that nothing was lost meanwhile.
func (c *cluster) holdLock() (check func()) {
	conn, open := c.zookeeper(), zk.WorldACL(zk.PermAll)
	c.t.Cleanup(conn.Close)
	dir, err := conn.Create("/holder-", nil, zk.FlagSequence, open)
	c.must(err)
	lock, err := conn.Create(dir+"/lock", nil, zk.FlagEphemeral, open)
	c.must(err)
	_, before, watch, err := conn.GetW(lock)
	c.must(err)
	var writer sync.WaitGroup
	issued, stop := map[string]int{}, make(chan struct{})
	writer.Go(func() {
		for c.t.Context().Err() == nil {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
			if name, err := conn.Create(dir+"/n", nil, zk.FlagSequence, open); err == nil {
				issued[name]++
			}
		}
	})
	return func() {
		c.t.Helper()
		defer conn.Close()
		c.eventually(func() error { _, err := conn.Sync("/"); return err })
		close(stop)
		writer.Wait()
		for name, times := range issued {
			if exists, _, err := conn.Exists(name); !exists || times > 1 {
				c.t.Errorf("%s was acknowledged %d times, and exists: %v (%v)", name, times, exists, err)
			}
		}
		if len(watch) > 0 {
			c.t.Fatalf("the watch has fired without a change: %+v", <-watch)
		}
		if after, err := conn.Set(lock, nil, 0); err != nil || after.EphemeralOwner != before.EphemeralOwner || conn.SessionID() != before.EphemeralOwner {
			c.t.Fatalf("session %#x has lost its lock: %+v, %v", before.EphemeralOwner, after, err)
		}
		select {
		case <-watch:
		case <-time.After(timeout):
			c.t.Error("the watch is lost")
		}
	}
}
