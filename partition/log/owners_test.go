package log

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/owners"
)

var ownership = owners.Rules{
	Package: "log", Whole: "Log", Constructor: "unopened", Atomics: true,
	Writers: map[string]string{"logFiles": "logFiles", "durability": "durability", "recoveryState": "recoveryState",
		"unfinishedRolls": "unfinishedRolls", "producerState": "producerState", "unstable": "unstable", "compactionState": "compactionState"},
	Violations: []string{
		`func v1(l *Log) { l.recovery.point = 0 }`,
		`func v2(l *Log) { l.durability.synced.Store(0) }`,
		`func v3(l *Log) { l.compaction = compactionState{} }`,
		`func v4(l *Log) { delete(l.producers.byID, 1) }`,
		`func (u *unfinishedRolls) v5(l *Log) {}`,
	},
}

func TestOnlyOwnersWrite(t *testing.T) { ownership.CheckWrites(t) }
