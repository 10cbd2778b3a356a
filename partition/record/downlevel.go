package record

import "github.com/klauspost/compress/gzip"

// gzip's fastest level takes about half the time of its default, but its output is larger. That must
// never decide whether a wrapper fits a fetch: the fallback is uncompressed messages, and one that
// exceeds the fetch size stops an old consumer. The fastest level is therefore used only for messages
// that would fit uncompressed. The defaults of the other codecs are already their fastest levels.
const (
	// fastGzipMinFetch is the smallest DownRules.MaxBytes that gets the fastest level. It is also the
	// size of the largest wrapper that a broker caches.
	fastGzipMinFetch = 256 << 10
	// fastGzipMaxInput leaves room for a wrapper's header and gzip's framing.
	fastGzipMaxInput = fastGzipMinFetch - 1<<10
	// fastGzipMaxRatio excludes records that compress very well. The default level is fast on those,
	// and the fastest would add up to 40% to their size, instead of about 10%.
	fastGzipMaxRatio = 6
)

func (r *DownRules) allowsFastGzip(codec Codec) bool {
	return r.Transient && codec == Gzip && r.MaxBytes >= fastGzipMinFetch
}

// level returns the compression level for a wrapper around size bytes of messages.
func (r *DownRules) level(stored storedAs, size int) int {
	switch {
	case !r.allowsFastGzip(stored.codec):
		return defaultLevel
	case size > fastGzipMaxInput:
		return defaultLevel
	case size > fastGzipMaxRatio*stored.size:
		return defaultLevel
	}
	return gzip.BestSpeed
}

// cacheKey is the magic under which wrappers are cached. It keeps those of the fastest level from a
// smaller fetch, which they might not fit, and LZ4 frames from a client that expects the other checksum.
func (r *DownRules) cacheKey(codec Codec) int8 {
	hasOtherChecksum := codec == LZ4 && r.framing(r.Magic) != r.Magic
	if r.allowsFastGzip(codec) || hasOtherChecksum {
		return ^r.Magic
	}
	return r.Magic
}
