package log

import (
	"runtime"
	"sync"
	"sync/atomic"
	"weak"
)

// A wrapper that an old producer has sent can be served to an old consumer without being compressed again. This
// file decides whether it goes into the cache of down-converted batches.

// A producer's wrapper is worth a place in the cache (converted.go) only if a consumer is about to fetch it. Each
// fetch that could have used one, and that reaches the end of the log, therefore renews an allowance from which the
// following wrappers are paid. A log whose consumer leaves or falls behind caches only that much in vain.
const sentWrapperAllowance = 2 * recentChunk // in bytes

// allowances has the remaining bytes, as an *atomic.Int64, for the weak pointer of each log that has had such a fetch.
var allowances sync.Map

// ExpectSentWrappers records that a consumer has reached the end of l, and can use its producers' wrappers.
func (l *Log) ExpectSentWrappers() {
	key := weak.Make(l)
	left, ok := allowances.Load(key)
	if !ok {
		left, _ = allowances.LoadOrStore(key, new(atomic.Int64))
		runtime.AddCleanup(l, func(key weak.Pointer[Log]) { allowances.Delete(key) }, key)
	}
	left.(*atomic.Int64).Store(sentWrapperAllowance)
}

// AdmitSentWrapper reports whether a producer's wrapper of size bytes should be cached, and charges the allowance.
func (l *Log) AdmitSentWrapper(size int) bool {
	left, ok := allowances.Load(weak.Make(l))
	return ok && left.(*atomic.Int64).Add(-int64(size)) >= 0
}
