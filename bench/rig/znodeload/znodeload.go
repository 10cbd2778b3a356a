// Package znodeload has the znode workloads of bench/log and bench/distance.
package znodeload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

// Operation is the request that clients repeat. Its value is the number of znodes that it creates.
type Operation int

// The operations.
const (
	Read   Operation = 0
	Create Operation = 1
	Multi  Operation = 10
)

var openACL = zk.WorldACL(zk.PermAll)

// requestBytes is the size of a connection's buffer for requests, apart from the data of one znode.
const requestBytes = 4096

// Dial returns a connection that has a session.
func Dial(ctx context.Context, addr string) (*zk.Conn, error) { return dial(ctx, addr, 0) }

// dial is Dial for a client that writes znodes of the given size.
func dial(ctx context.Context, addr string, size int) (*zk.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	c, events, err := zk.Connect([]string{addr}, 20*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)), zk.WithMaxConnBufferSize(requestBytes+size))
	for err == nil && c.State() != zk.StateHasSession {
		select {
		case <-events:
		case <-ctx.Done():
			c.Close()
			return nil, fmt.Errorf("no ZooKeeper session at %s: %w", addr, ctx.Err())
		}
	}
	return c, err
}

// dialAll spreads the clients over the servers, and connects to each server at least once.
func dialAll(ctx context.Context, servers []string, clients, size int) ([]*zk.Conn, error) {
	var conns []*zk.Conn
	for i := range max(clients, len(servers)) {
		c, err := dial(ctx, servers[i%len(servers)], size)
		if err != nil {
			closeAll(conns)
			return nil, err
		}
		conns = append(conns, c)
	}
	return conns, nil
}

// connOf returns the connection for a client's next operation. done counts each client's operations.
// A single client rotates over all servers, so that the result does not depend on which one leads.
func connOf(conns []*zk.Conn, done []int, client int) *zk.Conn {
	if len(done) == 1 {
		return conns[done[0]/50%len(conns)]
	}
	return conns[client]
}

func closeAll(conns []*zk.Conn) {
	for _, c := range conns {
		c.Close()
	}
}

// Load is a set of clients, spread over the servers, that work under a parent znode of their own.
type Load struct {
	op    Operation
	root  string
	data  []byte
	conns []*zk.Conn
	done  []int // operations per client since the last Clear
}

// Open connects the clients and creates their parent. Every znode holds size bytes.
func Open(ctx context.Context, servers []string, clients int, op Operation, size int) (_ *Load, err error) {
	l := &Load{op: op, root: fmt.Sprint("/bench-", time.Now().UnixNano()), data: make([]byte, size), done: make([]int, clients)}
	_, _ = rand.Read(l.data) // never fails
	defer func() {
		if err != nil {
			l.Close()
		}
	}()
	l.conns, err = dialAll(ctx, servers, clients, size)
	if err != nil {
		return nil, err
	}
	if _, err := l.conns[0].Create(l.root, l.data, 0, openACL); err != nil {
		return nil, err
	}
	for _, c := range l.conns { // every server shows the parent before the clock starts
		if _, err := c.Sync(l.root); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// Do runs a client's next operation. Different clients may call it concurrently.
func (l *Load) Do(client int) (err error) {
	c := connOf(l.conns, l.done, client)
	n := l.done[client]
	switch l.op {
	case Read:
		var data []byte
		data, _, err = c.Get(l.root)
		if err == nil && len(data) != len(l.data) {
			err = fmt.Errorf("%s has %d bytes, not %d", l.root, len(data), len(l.data))
		}
	case Create:
		_, err = c.Create(l.path(client, n), l.data, 0, openACL)
	default:
		creates := make([]any, l.op)
		for i := range creates {
			creates[i] = &zk.CreateRequest{Path: l.path(client, n*len(creates)+i), Data: l.data, Acl: openACL}
		}
		_, err = c.Multi(creates...)
	}
	if err == nil {
		l.done[client]++
	}
	return err
}

func (l *Load) path(client, znode int) string { return fmt.Sprintf("%s/%d-%d", l.root, client, znode) }

// Clear deletes the znodes that Do has created, so that a long warm-up does not fill a server's heap.
func (l *Load) Clear() error {
	const perRequest = 50 // fits requestBytes
	errs := make([]error, len(l.done))
	var running sync.WaitGroup
	for client, done := range l.done {
		deletes := make([]any, done*int(l.op))
		for i := range deletes {
			deletes[i] = &zk.DeleteRequest{Path: l.path(client, i), Version: -1}
		}
		running.Go(func() {
			for batch := range slices.Chunk(deletes, perRequest) {
				if _, errs[client] = l.conns[client].Multi(batch...); errs[client] != nil {
					return
				}
			}
		})
	}
	running.Wait()
	clear(l.done)
	return errors.Join(errs...)
}

// Close ends the sessions.
func (l *Load) Close() { closeAll(l.conns) }
