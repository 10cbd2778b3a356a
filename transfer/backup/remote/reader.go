// Package remote reads tiered records from the object store, and implements tier.Remote.
//
// A Reader has three bounded caches. Documents are manifests and their pages. A window is the part
// of a partition's block index just ahead of a consumer; it is small, so many consumers make
// progress even if their documents do not fit. Blocks hold the records, in recycled buffers that
// responses refer to without a copy. Objects are immutable, so nothing is ever invalidated.
//
// A manifest lists a partition's segment objects, directly or through pages, and each object is a sequence of
// checksummed blocks. A format.Span summarizes the offsets and timestamps of any of these. A tier.RemoteLog names
// a manifest and the offsets [Start, End) that consumers may read from it.
package remote

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/ratelimit"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// Config configures a Reader.
type Config struct {
	// CacheBytes limits the caches, including downloads in progress. A larger block is cached alone.
	CacheBytes int64
	// BytesPerSecond is the quota for downloading records (KIP-956). 0 is unlimited.
	BytesPerSecond int64
	// Log receives download failures. It may be nil.
	Log *slog.Logger
	// Lost receives the key of each object that is found missing or corrupt. It may be nil.
	Lost func(key string)
}

// Reader is safe for concurrent use.
type Reader struct {
	store   store.Store
	cfg     Config
	cancel  context.CancelFunc
	started time.Time // origin of the quota's clock

	documents cache[documentKey, *format.Manifest]
	windows   cache[windowKey, *window]
	ranges    windowRanges
	blocks    cache[format.Block, *block]

	buffers memory.Buffers
	quota   ratelimit.Limiter
	logged  loglimit.Limit[string]
}

// New returns a Reader, which makes no request until it is used. The caller must Close it.
func New(s store.Store, cfg Config) *Reader {
	ctx, cancel := context.WithCancel(context.Background())
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	r := &Reader{store: s, cfg: cfg, cancel: cancel, started: time.Now()}
	sixteenth := cfg.CacheBytes / 16
	r.documents = cache[documentKey, *format.Manifest]{ctx: ctx, capacity: 2 * sixteenth, load: r.loadDocument,
		estimate: func(documentKey) int64 { return min(documentBytes, sixteenth/4) }}
	r.windows = cache[windowKey, *window]{ctx: ctx, capacity: sixteenth, load: r.loadWindow,
		estimate: func(windowKey) int64 { return windowBlocks * indexEntryBytes },
		onEvict:  func(key windowKey, _ *window) { r.ranges.remove(key) }}
	r.blocks = cache[format.Block, *block]{ctx: ctx, capacity: 13 * sixteenth, load: r.loadBlock, estimate: bufferBytes,
		onHit:   func(b *block) { b.refs.Add(1) },
		onEvict: func(_ format.Block, b *block) { b.Release() }}
	return r
}

// Close cancels the downloads and waits for them. Later reads fail.
func (r *Reader) Close() {
	r.cancel()
	r.windows.close()
	r.documents.close()
	r.blocks.close()
}

// Stats describes the caches.
type Stats struct {
	CacheBytes int64 // in use
}

// Stats returns the current values.
func (r *Reader) Stats() Stats {
	return Stats{CacheBytes: r.documents.used() + r.windows.used() + r.blocks.used()}
}

// logFailure logs a failed download, because a Fetch response has no field for the cause.
func (r *Reader) logFailure(ctx context.Context, err error) {
	switch {
	case ctx.Err() != nil:
	case format.IsLost(err):
		if object, ok := errors.AsType[*format.ObjectError](err); ok && r.cfg.Lost != nil {
			r.cfg.Lost(object.Key)
		}
		r.log(slog.LevelError, "tiered records are unreadable, and their consumers wait; run `barnabas backup verify`", "error", err)
	default:
		r.log(slog.LevelWarn, "failed to download tiered records; consumers will retry", "error", err)
	}
}

func (r *Reader) log(level slog.Level, msg string, args ...any) {
	r.logged.Log(r.cfg.Log, level, msg, time.Now(), msg, args...)
}
