package partition

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestListOffsetsV0ReadsOnlyTheFileTimesThatItNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
		for range 4 { // which leaves an empty segment at offset 4
			mustProduce(t, b, "t", 0, "v")
			if err := l.Roll(0); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		for base, ms := range []int64{100, 200, 500, 300, 400} {
			if err := b.disk.SetModTime(filepath.Join(l.Dir(), fmt.Sprintf("%020d.log", base)), time.UnixMilli(ms)); err != nil {
				t.Fatal(err)
			}
		}
		var stats atomic.Int64
		b.fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpStat && filepath.Ext(op.Name) == ".log" {
				stats.Add(1)
			}
			return nil
		}))
		for _, tt := range []struct {
			ts    int64
			want  []id.Offset
			stats int64
		}{
			{TimestampLatest, []id.Offset{4, 3, 2, 1, 0}, 0},
			{TimestampEarliest, []id.Offset{0}, 0},
			{400, []id.Offset{4, 3, 2, 1, 0}, 1},
			{399, []id.Offset{3, 2, 1, 0}, 2},
			{299, []id.Offset{1, 0}, 4},
			{99, nil, 5},
		} {
			for n := range 7 {
				stats.Store(0)
				got, err := b.m.ListOffsetsV0("t", 0, tt.ts, n)
				want := tt.want[:min(n, len(tt.want))]
				if err != nil || !slices.Equal(got, want) || stats.Load() != tt.stats {
					t.Errorf("time %d, %d at most: %v, %v after %d stats; want %v after %d", tt.ts, n, got, err, stats.Load(), want, tt.stats)
				}
			}
		}
	})
}
