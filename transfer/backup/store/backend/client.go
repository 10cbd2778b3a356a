// Package backend implements store.Store for directories and S3. A driver performs single
// requests; Client adds key validation, timeouts, retries and counters.
//
// An attempt is one try of a request. Its context ends after the timeout without progress, so a driver reports
// progress, directly or through a reader from attempt.watch. A loan wraps the caller's buffer and refuses access
// after its end, because an abandoned system call or HTTP transport may outlive the request.
package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	maxAttempts  = 4
	firstBackoff = 100 * time.Millisecond // doubled after each attempt
)

// driver performs one attempt of a request, and returns promptly when the attempt's context ends.
type driver interface {
	put(a *attempt, key string, data []byte, exclusive bool) error
	get(a *attempt, key string) ([]byte, error)
	readAt(a *attempt, key string, p []byte, offset int64) error
	list(a *attempt, prefix string, yield func(store.Object) bool) error
	delete(a *attempt, key string) error

	// classify describes an error of the methods above that is not already a *store.Error.
	classify(err error) *store.Error
	close()
}

// Client is an open object store.
type Client struct {
	driver  driver
	url     string
	timeout time.Duration

	mu       sync.Mutex
	counters map[store.Op]store.Counters
}

var _ store.Store = (*Client)(nil)

// Open returns a client without contacting the store, so that a node can start during an outage.
func Open(m machine.Machine, s objectstore.Store) (*Client, error) {
	if s.Location.Dir != "" {
		return newClient(newDirectory(m.FS, s.Location.Dir), s), nil
	}
	b, err := newBucket(m.Network, s)
	if err != nil {
		return nil, err
	}
	return newClient(b, s), nil
}

func newClient(d driver, s objectstore.Store) *Client {
	return &Client{
		driver: d, url: s.Location.String(), timeout: s.Timeout,
		counters: map[store.Op]store.Counters{store.OpPut: {}, store.OpGet: {}, store.OpList: {}, store.OpDelete: {}},
	}
}

// Close releases the client's resources. Call it after all requests have returned.
func (c *Client) Close() { c.driver.close() }

// Counters returns the counters of every kind of request.
func (c *Client) Counters() map[store.Op]store.Counters {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.counters)
}

// Put implements store.Store.
func (c *Client) Put(ctx context.Context, key string, data []byte) error {
	return c.retry(ctx, store.OpPut, key, func(a *attempt) (int, error) {
		return len(data), c.driver.put(a, key, data, false)
	})
}

// Create implements store.Store.
func (c *Client) Create(ctx context.Context, key string, data []byte) error {
	conflict := c.retry(ctx, store.OpPut, key, func(a *attempt) (int, error) {
		return len(data), c.driver.put(a, key, data, true)
	})
	if !errors.Is(conflict, store.ErrExists) {
		return conflict
	}
	stored, err := c.Get(ctx, key)
	if err != nil || bytes.Equal(stored, data) {
		return err
	}
	return conflict
}

// Get implements store.Store.
func (c *Client) Get(ctx context.Context, key string) ([]byte, error) {
	var data []byte
	err := c.retry(ctx, store.OpGet, key, func(a *attempt) (_ int, err error) {
		data, err = c.driver.get(a, key)
		return len(data), err
	})
	return data, err
}

// ReadAt implements store.Store.
func (c *Client) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	if len(p) == 0 { // HTTP has no empty range
		return nil
	}
	return c.retry(ctx, store.OpGet, key, func(a *attempt) (int, error) {
		if offset < 0 {
			return 0, missingRange(p, offset)
		}
		return len(p), c.driver.readAt(a, key, p, offset)
	})
}

// List implements store.Store. It omits objects with invalid keys, which other programs wrote.
// Repeating a listing would visit objects twice, so retries are left to the driver.
func (c *Client) List(ctx context.Context, prefix string, visit func(store.Object) error) error {
	var stopped error
	err := c.try(ctx, store.OpList, prefix, func(a *attempt) (int, error) {
		return 0, c.driver.list(a, prefix, func(o store.Object) bool {
			a.pause()
			defer a.progress()
			if store.CheckKey(o.Key) == nil {
				stopped = visit(o)
			}
			return stopped == nil
		})
	})
	if stopped != nil {
		return stopped
	}
	return err
}

// Delete implements store.Store.
func (c *Client) Delete(ctx context.Context, key string) error {
	err := c.retry(ctx, store.OpDelete, key, func(a *attempt) (int, error) { return 0, c.driver.delete(a, key) })
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// request calls the driver and returns the number of bytes transferred.
type request func(*attempt) (int, error)

// retry repeats a request after transient failures. Only the first attempt is repeated after a
// timeout: that replaces a dead connection, and still reports a hung store soon.
func (c *Client) retry(ctx context.Context, op store.Op, key string, do request) error {
	if err := store.CheckKey(key); err != nil {
		return err
	}
	for n, backoff := 1, firstBackoff; ; n, backoff = n+1, 2*backoff {
		err := c.try(ctx, op, key, do)
		if !store.Transient(err) || n == maxAttempts || n > 1 && errors.Is(err, store.ErrTimeout) {
			return err
		}
		select {
		case <-time.After(backoff/2 + rand.N(backoff)):
		case <-ctx.Done():
			return err
		}
	}
}

// try makes one attempt and counts it.
func (c *Client) try(ctx context.Context, op store.Op, key string, do request) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	a := startAttempt(ctx, c.timeout)
	defer a.end()
	size, err := do(a)
	// ctx is the caller's context. a.ctx also ends when the attempt has made no progress for c.timeout.
	var failure *store.Error
	switch {
	case err == nil:
		c.count(op, size, false)
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		c.count(op, 0, false)
		return ctx.Err()
	case ctx.Err() != nil:
		failure = &store.Error{Class: store.ErrTimeout, Err: ctx.Err(), Remedy: "check the store and the network"}
	case a.ctx.Err() != nil:
		failure = &store.Error{Class: store.ErrTimeout, Err: fmt.Errorf("no progress for %v", c.timeout)}
	case !errors.As(err, &failure):
		failure = c.driver.classify(err)
	}
	c.count(op, 0, failure.Class != store.ErrNotFound && failure.Class != store.ErrExists)
	located := *failure // concurrent requests can share a credential error
	located.Op, located.URL = op, c.url+"/"+key
	return &located
}

func (c *Client) count(op store.Op, size int, failed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.counters[op]
	n.Requests++
	n.Bytes += int64(size)
	if failed {
		n.Errors++
	}
	c.counters[op] = n
}

func missingRange(p []byte, offset int64) error {
	return &store.Error{Class: store.ErrCorrupt, Err: fmt.Errorf("it does not have %d bytes at position %d", len(p), offset)}
}
