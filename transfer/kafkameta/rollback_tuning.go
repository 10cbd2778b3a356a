package kafkameta

import (
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file has the rules for settings that only tune Kafka. A value with which Kafka may fail is left out instead
// of refused, because Kafka works without it.
//
// p.inKafka returns the value of a setting that Kafka will apply after the rollback, or "" for Kafka's default. A
// value is overridden if the operator has named it in a flag of the rollback.

const (
	safeThreads = 512
	// safeCleanerBytes is half of the heap that Kafka's start script gives it.
	safeCleanerBytes = 512 << 20
	// controlConnections is an upper estimate of a broker's connections to another, besides those of its fetchers.
	controlConnections = 4
	// smallestIndexBytes need not cover a segment: Kafka rolls a segment whose index is full, and recovers only
	// the active segment of an exported log, which is empty.
	smallestIndexBytes = 1024
)

// tuningHazard returns why Kafka may fail with the value n of a setting, or "".
func (p *planner) tuningHazard(e entity, d *setting.Definition, n int64) string {
	switch {
	case d == setting.SegmentIndexBytes && n < smallestIndexBytes:
		return "Kafka would fail with so small an index, or roll a segment every few batches"
	case p.isOverridden(e, e.keyOf(d)):
		return ""
	}
	return p.estimatedHazard(e, d, n)
}

// estimatedHazard has the limits that depend on Kafka's host, heap or clients, which the operator knows better.
func (p *planner) estimatedHazard(e entity, d *setting.Definition, n int64) string {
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
		if n > safeCleanerBytes && moreThanDoubles {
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
	}
	return ""
}

// numberInKafka is inKafka for an integer setting whose default is the same in Kafka and barnabas.
func (p *planner) numberInKafka(e entity, d *setting.Definition) int64 {
	return numberOr(p.inKafka(e, d), d)
}

// numberOr parses a value of an integer setting, or returns its default.
func numberOr(text string, d *setting.Definition) int64 {
	if n, err := strconv.ParseInt(d.Canonical(text), 10, 64); err == nil {
		return n
	}
	return d.DefaultInt()
}
