package log

import (
	"testing"

	"github.com/barnabas-mq/barnabas/partition/internal/owners"
)

var ownership = owners.Rules{
	Package: "log", Whole: "Log", Constructor: "unopened", Atomics: true,
	Writers: ownFields(
		"logFiles", "durability", "recoveryState", "unfinishedRolls", "producerState", "unstable", "compactionState",
		"viewReader", "replayer", "linkedSegments", "positionMaps", "invalidTail", "opener", "resumer",
		"segmentSwap", "compactor",
	),
	Violations: []string{
		`func v1(l *Log) { l.recovery.point = 0 }`,
		`func v2(l *Log) { l.durability.synced.Store(0) }`,
		`func v3(l *Log) { l.compaction = compactionState{} }`,
		`func v4(l *Log) { delete(l.producers.byID, 1) }`,
		`func (u *unfinishedRolls) v5(l *Log) {}`,
	},
}

// ownFields makes each type the only writer of its fields.
func ownFields(types ...string) map[string]string {
	writers := map[string]string{}
	for _, name := range types {
		writers[name] = name
	}
	return writers
}

func TestOnlyOwnersWrite(t *testing.T) { ownership.CheckWrites(t) }
