package kafkalog

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Each file operation of Finish fails in turn. Kafka's files never change. Either Finish reports the
// failure and a second call completes the import, or the import is complete despite it.
func TestFinishSurvivesTheFailureOfEachFileOperation(t *testing.T) {
	for name, fill := range map[string]func(*fakeBroker){
		"links and a resumed copy": (*fakeBroker).produceTransactions,
		"a conversion": func(k *fakeBroker) {
			k.magic = 1
			k.produce(2)
			k.roll()
			k.produce(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			reference := newBroker(t, 2)
			fill(reference)
			want, _ := reference.finish()
			wantAborted := abortedIn(t, openLog(t, reference.imported()))

			for n := int64(1); ; n++ {
				k := newBroker(t, 2)
				fill(k)
				var operations atomic.Int64
				var failed vfs.Op
				faulty := vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
					if operations.Add(1) != n {
						return nil
					}
					failed = op
					return syscall.EIO
				})
				checkUnchanged := unchanged(t, k.dir())
				summaries, _, err := Finish(t.Context(), []Dir{k.Dir}, map[string]id.TopicID{events.Topic: eventsID}, Options{FS: faulty})
				checkUnchanged()
				if operations.Load() < n {
					check(t, err)
					if n == 1 {
						t.Fatal("Finish did not use the file system")
					}
					return
				}
				t.Logf("operation %d, %v of %s: %v", n, failed.Kind, failed.Name, err)
				if err != nil {
					summaries, _, err = k.tryFinish()
					check(t, err)
				}
				l := openLog(t, k.imported())
				sameRecords(t, readLog(t, l), k.records())
				if got := summaries[0]; !got.Identical(want) || !slices.Equal(got.Open, want.Open) {
					t.Fatalf("the summary is %+v, want %+v", got, want)
				}
				if got := abortedIn(t, l); !slices.Equal(got, wantAborted) {
					t.Fatalf("the aborted transactions are %v, want %v", got, wantAborted)
				}
			}
		})
	}
}

func abortedIn(t *testing.T, l *log.Log) []log.AbortedTransaction {
	t.Helper()
	aborted, err := l.Aborted(0, l.LogEnd())
	check(t, err)
	return aborted
}
