package kafkalog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func (k *fakeBroker) rehearse() (r Rehearsal) {
	k.t.Helper()
	defer unchanged(k.t, k.dir())()
	scratch := filepath.Join(filepath.Dir(k.Target), "rehearsal")
	check(k.t, r.Rehearse(k.t.Context(), k.Dir, scratch, map[string]id.TopicID{"events": eventsID}, Options{}))
	if _, err := os.Stat(scratch); err == nil {
		k.t.Error("the disposable copy remains")
	}
	return r
}

func TestRehearsalLeavesTheImportAlone(t *testing.T) {
	k := newBroker(t, 2)
	k.produceTransactions()
	k.prepare()
	defer unchanged(t, k.Source)()
	if r := k.rehearse(); r.Records != 10 || len(r.Logs) != 1 || len(r.Logs[0].Open) != 1 {
		t.Errorf("got %+v", r)
	}
}

func TestRehearsalFindsADamagedImport(t *testing.T) {
	for name, damage := range map[string]func(path string, data []byte) error{
		"flipped":   func(path string, data []byte) error { data[len(data)-9] ^= 1; return os.WriteFile(path, data, 0o640) },
		"truncated": func(path string, data []byte) error { return os.Truncate(path, int64(len(data)/2)) },
		"missing":   func(path string, _ []byte) error { return os.Remove(path) },
	} {
		for segment := range 2 {
			k := newBroker(t, 1)
			k.produce(4)
			k.roll()
			k.produce(4)
			k.prepare()
			path := filepath.Join(k.imported(), segmentName(k.segments[segment].base, ".log"))
			data, err := os.ReadFile(path)
			check(t, errors.Join(err, damage(path, data)))
			if first, second := k.rehearse(), k.rehearse(); len(first.Failures) != 1 || len(second.Unprepared) != 1 {
				t.Errorf("segment %d %s: %+v, then %+v", segment, name, first, second)
			}
			k.prepare()
			if r := k.rehearse(); r.Records != 16 || r.Failures != nil {
				t.Errorf("segment %d %s, prepared again: %+v", segment, name, r)
			}
		}
	}
}
