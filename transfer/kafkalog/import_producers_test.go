package kafkalog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestImportLeavesOutExpiredProducers(t *testing.T) {
	const inTransaction, expired, inSnapshot, recent, inLastSealed, inActive = 1, 2, 3, 4, 5, 6
	snapshot, err := producerState{inSnapshot: {ID: inSnapshot}}.encode(nil)
	check(t, err)
	corrupt := slices.Clone(snapshot)
	corrupt[len(corrupt)-1]++
	for name, c := range map[string]struct {
		snapshot []byte
		want     []int64
	}{
		"valid snapshot":   {snapshot, []int64{inTransaction, inSnapshot, recent, inActive}},
		"corrupt snapshot": {corrupt, []int64{inTransaction, recent, inLastSealed, inActive}},
	} {
		k := newBroker(t, 2)
		k.produceInTransaction(inTransaction, 0)
		for producer := int64(expired); producer <= inActive; producer++ {
			k.roll()
			k.header = record.BatchHeader{ProducerID: producer, LeaderEpoch: 5}
			if producer == recent {
				k.header.TimestampType, k.header.AppendTime = record.LogAppendTime, time.Now().UnixMilli()
			}
			k.produce(1)
		}
		check(t, os.WriteFile(filepath.Join(k.dir(), segmentName(k.active().base, ".snapshot")), c.snapshot, 0o640))
		k.prepare()
		k.finish()
		var got []int64
		for _, p := range openLog(t, k.imported()).Producers().List() {
			got = append(got, p.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: imported producers %v, want %v", name, got, c.want)
		}
	}
}
