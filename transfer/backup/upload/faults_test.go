package upload_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

// situations prepare an upload. Together they make every kind of request and read.
var situations = map[string]func(*partition){
	"first upload": func(p *partition) {
		p.tiered, p.unstable = true, 2
		p.produce(22)
	},
	"sealing a part of the tail": func(p *partition) {
		p.segmentAndTail()
		p.produce(8)
		p.unstable = 10
		p.backUp()
		p.produce(5)
		p.unstable = 4
	},
	"sealing in the middle of a block": func(p *partition) {
		p.tiered, p.segmentBatches, p.unstable = true, 2, 4
		p.produce(4)
		p.backUp()
		p.unstable = 1
	},
	"consolidation": func(p *partition) {
		p.unmergedTail(2)
		time.Sleep(time.Hour)
	},
	"new leader": func(p *partition) {
		p.segmentAndTail()
		p.replaceLastBatch()
	},
	"restored chain": func(p *partition) {
		p.segmentAndTail()
		p.task.Previous.LeaderEpoch = -1
	},
	"rewind": func(p *partition) {
		p.tiered = true
		p.rewind(17)
	},
	"lost segment": func(p *partition) {
		p.segmentAndTail()
		p.lose(p.objectAt(0))
	},
	"lost manifest": (*partition).withLostManifest,
	"repair that only the row has": func(p *partition) {
		p.withLostManifest()
		before := p.task
		p.backUp()
		p.task = before
	},
	"missed tombstone": func(p *partition) {
		p.segmentAndTail()
		p.produce(10)
		p.deletesFrom = 15
	},
}

// Whichever request to the store or read of the log fails, the upload reports it, and the next one succeeds.
func TestEachFailureIsReported(t *testing.T) {
	for name, prepare := range situations {
		for n, failed := 0, true; failed; n++ {
			synctest.Test(t, func(t *testing.T) {
				p := newPartition(t, false)
				prepare(p)
				hook, request := storetest.FailNth(n)
				p.objects.Before(hook)
				p.beforeRead = func() error { return hook(t.Context(), "read", "the log") }
				p.beforeProducers = func() error { return hook(t.Context(), "read", "the producers") }
				r := p.try()
				failed = request() != ""
				if strings.Contains(r.Error, "denied") != failed {
					t.Fatalf("%s, with a failure of %q: %+v", name, request(), r)
				}
				p.objects.Before(nil)
				p.beforeRead, p.beforeProducers = nil, nil
				p.backUp()
			})
		}
	}
}

func TestCorruptBatchIsNotUploaded(t *testing.T) {
	for _, batches := range []int{2, 10} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.produce(batches)
			p.batches[batches-1] = p.batches[batches-1][:batchBytes-1]
			if r := p.try(); r.Error == "" {
				t.Errorf("%+v", r)
			}
		})
	}
}

// The first pass has made the point complete.
func TestRewriteThatTheLogOvertakesIsDropped(t *testing.T) {
	for _, cause := range []error{tier.ErrNewBarrier, tier.ErrDeleted} {
		withPartition(t, "", func(_ *testing.T, p *partition) {
			p.unmergedTail(2)
			time.Sleep(time.Hour)
			p.beforeRead = func() error { return cause }
			p.wantLayout(p.backUp(), "[] [1 2]")
		})
	}
}

func TestBrokerThatSeesAnotherStoreWritesNothing(t *testing.T) {
	withPartition(t, "from the start", func(t *testing.T, p *partition) {
		p.uploader.Store = storetest.New()
		if r := p.try(); !strings.Contains(r.Error, "different object stores") {
			t.Errorf("an idle round returned %+v", r)
		}
	})
	withPartition(t, "under a new claim", func(t *testing.T, p *partition) {
		p.backUp()
		req := p.request()
		req.Claim.Owner = "another"
		if _, err := p.uploader.Upload(t.Context(), req); err == nil {
			t.Error("an idle round succeeded")
		}
	})
	withPartition(t, "after an unmount", func(t *testing.T, p *partition) {
		p.backUp()
		empty := storetest.New()
		p.uploader.Store = empty
		p.upload() // an idle round makes no request
		p.produce(1)
		if r := p.try(); !strings.Contains(r.Error, "different object stores") || len(empty.Keys("")) > 0 {
			t.Errorf("%+v, keys %v", r, empty.Keys(""))
		}
	})
}

func TestOutageCostsOnlyAFewRequests(t *testing.T) {
	const partitions, workers = 40, 8
	for class, stops := range map[error]bool{store.ErrTimeout: true, store.ErrNotFound: false} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.produce(10)
			p.backUp()
			p.produce(10)
			p.objects.Before(func(_ context.Context, op store.Op, key string) error {
				if op == store.OpGet && strings.HasSuffix(key, string(format.ManifestKind)) {
					return class
				}
				return nil
			})
			req := p.request()
			req.Tasks = slices.Repeat(req.Tasks, partitions)
			before := p.objects.Requests(store.OpGet)
			results := must(p.uploader.Upload(t.Context(), req))
			failed := slices.ContainsFunc(results, func(r upload.Result) bool { return r.Error != "" })
			if gets := p.objects.Requests(store.OpGet) - before; failed != stops || (gets <= 2+workers) != stops {
				t.Errorf("%v: %d requests; a partition failed: %t", class, gets, failed)
			}
		})
	}
}

func TestCanceledUploadHasNoResults(t *testing.T) {
	for name, prepare := range map[string]func(*partition){"first pass": situations["first upload"], "second pass": situations["consolidation"]} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			prepare(p)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			p.beforeRead = func() error {
				cancel()
				return nil
			}
			results, err := p.uploader.Upload(ctx, p.request())
			if !errors.Is(err, context.Canceled) && !strings.Contains(results[0].Error, "canceled") {
				t.Errorf("%+v, %v", results, err)
			}
		})
	}
}
