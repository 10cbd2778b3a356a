// Package store defines the interface to an object store, and the errors that it returns. Package
// backend implements it for directories and S3, and package storetest in memory.
package store

import (
	"context"
	"time"
)

// Store is a set of objects below one prefix. It is safe for concurrent use.
//
// Keys are relative to the prefix and must satisfy CheckKey. No key may be a directory of another
// ("a" and "a/b"). Calls time out and retry transient failures themselves. They return an *Error,
// or the context's error. A failed write or deletion may still take effect, even later.
type Store interface {
	// Put stores or replaces an object atomically. When it returns nil, it is durable, and an S3
	// store has verified its checksum. Put does not use data after returning.
	Put(ctx context.Context, key string, data []byte) error

	// Create is a conditional Put: it returns ErrExists if the key has different content. Identical
	// content counts as success, so a call whose response was lost can be repeated.
	Create(ctx context.Context, key string, data []byte) error

	// Get returns a whole object, or ErrNotFound. The caller owns the result.
	Get(ctx context.Context, key string) ([]byte, error)

	// ReadAt fills p from offset with one ranged request. It returns ErrNotFound, or ErrCorrupt if
	// the object ends before the range does. It does not use p after returning.
	ReadAt(ctx context.Context, key string, p []byte, offset int64) error

	// List calls visit for each object whose key starts with prefix, in no particular order. It
	// stops at visit's first error and returns it. Some stores omit objects without an error.
	List(ctx context.Context, prefix string, visit func(Object) error) error

	// Delete removes an object. Deleting a missing object succeeds.
	Delete(ctx context.Context, key string) error
}

// Object is an entry of a listing.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time // by the store's clock
}

// Op is a kind of request. Its values are metric labels.
type Op string

// The kinds of request.
const (
	OpPut    Op = "put" // Put and Create
	OpGet    Op = "get" // Get and ReadAt
	OpList   Op = "list"
	OpDelete Op = "delete"
)

// Counters describes the requests of one kind since the store was opened.
type Counters struct {
	Requests int64 // including retries; a listing counts once
	Errors   int64 // excluding ErrNotFound, ErrExists and cancellations
	Bytes    int64 // of successful requests
}
