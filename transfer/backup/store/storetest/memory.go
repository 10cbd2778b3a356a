// Package storetest provides an in-memory object store with fault injection, for tests.
package storetest

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Hook intercepts a request; key is the prefix for a listing. It runs without locks, so it may
// block to simulate latency or a hang. An error fails the request.
type Hook func(ctx context.Context, op store.Op, key string) error

// Fail returns a hook that fails the given kinds of request, or all if none is given, with an
// error of the given class, such as store.ErrUnavailable.
func Fail(class error, ops ...store.Op) Hook {
	return func(_ context.Context, op store.Op, key string) error {
		if len(ops) > 0 && !slices.Contains(ops, op) {
			return nil
		}
		return &store.Error{Op: op, URL: key, Class: class}
	}
}

// FailNth returns a hook that fails only the nth request, counted from 0, with store.ErrDenied.
// failed describes that request, and is "" while there has been none.
func FailNth(n int) (hook Hook, failed func() string) {
	var mu sync.Mutex
	var request string
	hook = func(_ context.Context, op store.Op, key string) error {
		mu.Lock()
		defer mu.Unlock()
		n--
		if n != -1 {
			return nil
		}
		request = string(op) + " " + key
		return &store.Error{Op: op, URL: key, Class: store.ErrDenied}
	}
	return hook, func() string {
		mu.Lock()
		defer mu.Unlock()
		return request
	}
}

// Memory is a store.Store in memory. It lists in descending order, to expose callers that rely on
// S3's order.
type Memory struct {
	mu            sync.Mutex
	objects       map[string]object
	requests      map[store.Op]int
	before, after Hook
	unconditional bool
	hidden        func(key string) bool
}

type object struct {
	data     []byte
	modified time.Time
}

// New returns an empty store.
func New() *Memory {
	return &Memory{objects: map[string]object{}, requests: map[store.Op]int{}}
}

// Before sets the hook that runs before each request takes effect. Nil removes it.
func (m *Memory) Before(h Hook) { m.locked(func() { m.before = h }) }

// After sets the hook that runs after each successful request, to simulate a lost response.
func (m *Memory) After(h Hook) { m.locked(func() { m.after = h }) }

// IgnoreConditions makes Create overwrite existing objects.
func (m *Memory) IgnoreConditions() { m.locked(func() { m.unconditional = true }) }

// Hide makes listings silently omit the keys for which hidden returns true. Nil ends that.
func (m *Memory) Hide(hidden func(key string) bool) { m.locked(func() { m.hidden = hidden }) }

// Requests returns the number of requests of one kind so far, including failed ones.
func (m *Memory) Requests(op store.Op) (n int) {
	m.locked(func() { n = m.requests[op] })
	return n
}

// Keys returns the sorted keys that start with prefix, without counting a request.
func (m *Memory) Keys(prefix string) (keys []string) {
	m.locked(func() { keys = m.keys(prefix) })
	return keys
}

// Corrupt inverts the middle byte of an object. It panics if the object is missing or empty.
func (m *Memory) Corrupt(key string) {
	m.locked(func() {
		data := m.objects[key].data
		data[len(data)/2] ^= 0xff
	})
}

// Put implements store.Store.
func (m *Memory) Put(ctx context.Context, key string, data []byte) error {
	return m.do(ctx, store.OpPut, key, func() error {
		m.objects[key] = object{bytes.Clone(data), time.Now()}
		return nil
	})
}

// Create implements store.Store.
func (m *Memory) Create(ctx context.Context, key string, data []byte) error {
	return m.do(ctx, store.OpPut, key, func() error {
		if o, ok := m.objects[key]; ok && !m.unconditional && !bytes.Equal(o.data, data) {
			return store.ErrExists
		}
		m.objects[key] = object{bytes.Clone(data), time.Now()}
		return nil
	})
}

// Get implements store.Store.
func (m *Memory) Get(ctx context.Context, key string) (data []byte, err error) {
	err = m.do(ctx, store.OpGet, key, func() error {
		o, ok := m.objects[key]
		if !ok {
			return store.ErrNotFound
		}
		data = bytes.Clone(o.data)
		return nil
	})
	return data, err
}

// ReadAt implements store.Store.
func (m *Memory) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	return m.do(ctx, store.OpGet, key, func() error {
		o, ok := m.objects[key]
		if !ok {
			return store.ErrNotFound
		}
		if offset < 0 || offset > int64(len(o.data)-len(p)) {
			return store.ErrCorrupt
		}
		copy(p, o.data[offset:])
		return nil
	})
}

// List implements store.Store.
func (m *Memory) List(ctx context.Context, prefix string, visit func(store.Object) error) error {
	var found []store.Object
	err := m.do(ctx, store.OpList, prefix, func() error {
		for _, key := range m.keys(prefix) {
			if m.hidden != nil && m.hidden(key) {
				continue
			}
			o := m.objects[key]
			found = append(found, store.Object{Key: key, Size: int64(len(o.data)), Modified: o.modified})
		}
		return nil
	})
	for i := len(found) - 1; i >= 0 && err == nil; i-- {
		err = visit(found[i])
	}
	return err
}

// Delete implements store.Store.
func (m *Memory) Delete(ctx context.Context, key string) error {
	return m.do(ctx, store.OpDelete, key, func() error {
		delete(m.objects, key)
		return nil
	})
}

// do runs one request. apply runs under the lock and returns an error class.
func (m *Memory) do(ctx context.Context, op store.Op, key string, apply func() error) error {
	if err := store.CheckKey(key); err != nil && op != store.OpList {
		return err
	}
	var before, after Hook
	m.locked(func() {
		m.requests[op]++
		before, after = m.before, m.after
	})
	if before != nil {
		if err := before(ctx, op, key); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var class error
	m.locked(func() { class = apply() })
	if class != nil {
		return &store.Error{Op: op, URL: key, Class: class}
	}
	if after != nil {
		return after(ctx, op, key)
	}
	return nil
}

func (m *Memory) keys(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.objects)), func(key string) bool {
		return !strings.HasPrefix(key, prefix)
	})
}

func (m *Memory) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}
