package znodeload

import (
	"context"
	"fmt"

	"github.com/go-zookeeper/zk"
)

// Locks is a set of clients, spread over the servers, that each have a lock of their own.
type Locks struct{ conns []*zk.Conn }

// OpenLocks connects the clients. A client's first Do creates the parent znode of its lock.
func OpenLocks(ctx context.Context, servers []string, clients int) (*Locks, error) {
	conns, err := dialAll(ctx, servers, clients, 0)
	if err != nil {
		return nil, err
	}
	return &Locks{conns}, nil
}

// Do acquires and releases a client's lock. Different clients may call it concurrently.
func (l *Locks) Do(client int) error {
	lock := zk.NewLock(l.conns[client], fmt.Sprint("/bench-lock-", client), openACL)
	if err := lock.Lock(); err != nil {
		return err
	}
	return lock.Unlock()
}

// Close ends the sessions.
func (l *Locks) Close() { closeAll(l.conns) }
