package kafkameta

import (
	"cmp"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/setting"
)

// This file has the rules for settings that only tune Kafka. Whether their values stop it depends on its heap, its
// clients or the size of a segment, so the limits are estimates. A value beyond them is left out instead of
// refused: if the estimate is wrong, Kafka still works, and the operator can set the value there.

const (
	safeThreads = 64
	// cleanerBytesPerThread is what Kafka requires a cleaner thread's share of the deduplication buffer to exceed.
	cleanerBytesPerThread = 1 << 20
	// controlConnections is an upper estimate of a broker's connections to another, besides those of its fetchers.
	controlConnections  = 4
	timeIndexEntryBytes = 12
	smallestEntryBytes  = 26 // of a log, in message format 0
)

// tuningHazard returns why Kafka may fail with the value n of a setting, or "".
func (p *planner) tuningHazard(e entity, d *setting.Definition, n int64) string {
	// Kafka itself lets a dynamic change at most double a thread pool.
	before := max(number(p.Source.Config(e.typ, e.name), e.keyOf(d), 0), number(p.Properties, e.keyOf(d), 0), d.DefaultInt())
	moreThanDoubles := n-before > before
	switch d {
	case setting.BackgroundThreads, setting.NumIOThreads, setting.NumNetworkThreads, setting.NumRecoveryThreadsPerDataDir,
		setting.NumReplicaFetchers, setting.LogCleanerThreads:
		if n > safeThreads && moreThanDoubles {
			return "Kafka may be unable to start that many threads"
		}
	case setting.LogCleanerDedupeBufferSize:
		if moreThanDoubles {
			return "the buffer may not fit into Kafka's heap"
		}
	case setting.MaxConnections, setting.MaxConnectionsPerIP:
		needed := p.numberInKafka(e, setting.NumReplicaFetchers) + controlConnections
		if d == setting.MaxConnections {
			needed *= int64(len(p.brokers()))
		}
		if n <= needed {
			return "Kafka also counts the connections between its brokers"
		}
	case setting.SegmentIndexBytes, setting.IndexIntervalBytes:
		if !p.indexCoversSegment(e) {
			return "Kafka rebuilds the index of the last segment when it starts, and exits if that is too small"
		}
	}
	if p.starvesCleaner(e, d, n) {
		return "Kafka requires more than 1 MiB of deduplication buffer for each cleaner thread"
	}
	return ""
}

// starvesCleaner decides on the buffer first, for the most threads that Kafka may get, and then on the threads.
func (p *planner) starvesCleaner(e entity, d *setting.Definition, n int64) bool {
	switch threads := setting.LogCleanerThreads; d {
	case setting.LogCleanerDedupeBufferSize:
		return n/max(p.wantedNumber(e, threads), numberOr(p.defaultInKafka(e, threads), threads), 1) <= cleanerBytesPerThread
	case threads:
		return p.numberInKafka(e, setting.LogCleanerDedupeBufferSize)/n <= cleanerBytesPerThread
	}
	return false
}

// indexCoversSegment reports whether the indexes that an entity asks for can hold the entries of a full segment.
// Kafka keeps the last slot of a time index free.
func (p *planner) indexCoversSegment(e entity) bool {
	entries := p.wantedNumber(e, setting.SegmentIndexBytes)/timeIndexEntryBytes - 1
	interval := max(p.wantedNumber(e, setting.IndexIntervalBytes), smallestEntryBytes)
	return entries*interval >= p.numberInKafka(e, setting.SegmentBytes)
}

// numberInKafka is inKafka for an integer setting whose default is the same in Kafka and barnabas.
func (p *planner) numberInKafka(e entity, d *setting.Definition) int64 {
	return numberOr(p.inKafka(e, d), d)
}

// wantedNumber is numberInKafka before the decision on the entity's own value. Settings whose rules depend on each
// other use it.
func (p *planner) wantedNumber(e entity, d *setting.Definition) int64 {
	own := p.wantedValues(e)[e.keyOf(d)]
	if !d.Usable(own) {
		own = ""
	}
	return numberOr(cmp.Or(own, p.defaultInKafka(e, d)), d)
}

// numberOr parses a value of an integer setting, or returns its default.
func numberOr(text string, d *setting.Definition) int64 {
	if n, err := strconv.ParseInt(d.Canonical(text), 10, 64); err == nil {
		return n
	}
	return d.DefaultInt()
}
