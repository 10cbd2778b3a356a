package upload

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// segmentBuffers bounds the memory of a session, and its concurrent segment uploads.
const segmentBuffers = 4

// segmentPool keeps the buffers of segment objects from one round to the next.
var segmentPool = sync.Pool{New: func() any { return new([]byte) }}

// session is what the jobs of one request share. Jobs run concurrently. began, secondPass and totalBacklog
// change only between passes.
type session struct {
	*Uploader
	req        *Request
	began      time.Time
	secondPass time.Time     // when rewrites began; zero while new records are uploaded
	checkClaim func() error  // makes at most one request
	store      store.Store   // a guardedStore
	slots      chan struct{} // a semaphore of segmentBuffers

	totalBacklog int64 // estimated bytes of all jobs

	// packMu guards pack, which is being filled, and failedPacks, which holds the upload errors by key.
	packMu      sync.Mutex
	pack        format.Object
	failedPacks map[string]error
}

func newSession(ctx context.Context, u *Uploader, req *Request) *session {
	s := &session{Uploader: u, req: req, slots: make(chan struct{}, segmentBuffers), failedPacks: map[string]error{}}
	s.checkClaim = sync.OnceValue(func() error {
		err := claim.Check(ctx, u.Store, req.Claim)
		if err == nil {
			u.checked.Store(new(req.Claim))
		}
		return err
	})
	s.store = &guardedStore{Store: u.Store, checkClaim: s.checkClaim}
	return s
}

// newSegment waits for a buffer, and returns an empty segment object that is valid until release.
func (s *session) newSegment() (_ *format.Object, release func()) {
	s.slots <- struct{}{}
	buf := segmentPool.Get().(*[]byte)
	o := &format.Object{Key: s.req.Round.NewKey(format.SegmentKind), Data: *buf}
	return o, func() {
		*buf = o.Data[:0]
		segmentPool.Put(buf)
		<-s.slots
	}
}

// overBudget reports whether the remaining records must wait for the next round.
func (s *session) overBudget() bool { return time.Since(s.began) >= s.req.Budget }

// rewriting reports whether every partition has had a chance to upload new records.
func (s *session) rewriting() bool { return !s.secondPass.IsZero() }

// hurried reports whether work that neither the recovery point nor eviction needs must wait. Such work may
// run only in the second pass, and there for a quarter of the budget.
func (s *session) hurried() bool {
	return !s.rewriting() || s.overBudget() || time.Since(s.secondPass) >= s.req.Budget/4
}

// addToPack adds a block to the shared pack. It is durable after flushPack, unless packError fails.
func (s *session) addToPack(ctx context.Context, base id.Offset, in tier.Batches) (format.Block, error) {
	s.packMu.Lock()
	defer s.packMu.Unlock()
	if len(s.pack.Data) >= s.SegmentBytes {
		s.flushPack(ctx)
	}
	if s.pack.Key == "" {
		s.pack.Key = s.req.Round.NewKey(format.PackKind)
	}
	if data := s.pack.Data; cap(data)-len(data) < len(in.Data) { // append grows large slices too slowly
		s.pack.Data = slices.Grow(data, min(len(data), s.SegmentBytes-len(data))+len(in.Data))
	}
	return s.pack.Add(base, in)
}

// flushPack stores the pack. packMu is held, or no job is running.
func (s *session) flushPack(ctx context.Context) {
	if len(s.pack.Data) == 0 {
		return
	}
	if err := s.store.Put(ctx, s.pack.Key, s.pack.Data); err != nil {
		s.failedPacks[s.pack.Key] = err
	}
	s.pack = format.Object{Data: s.pack.Data[:0]}
}

// packError returns an error if c references a pack whose upload failed.
func (s *session) packError(c *format.Chain) error {
	for ; c != nil; c = c.Draft {
		for _, b := range c.Tail {
			if err := s.failedPacks[b.Key]; err != nil {
				return err
			}
		}
	}
	return nil
}

// guardedStore checks the claim before its first write. After a few consecutive failures it fails
// without a request, so that an outage does not cost a timeout per partition.
type guardedStore struct {
	store.Store
	checkClaim func() error
	failures   atomic.Int32
	outage     atomic.Pointer[error]
}

func (g *guardedStore) Put(ctx context.Context, key string, data []byte) error {
	if err := g.checkClaim(); err != nil {
		return err
	}
	return g.request(func() error { return g.Store.Put(ctx, key, data) })
}

func (g *guardedStore) Get(ctx context.Context, key string) (data []byte, err error) {
	err = g.request(func() error {
		data, err = g.Store.Get(ctx, key)
		return err
	})
	return data, err
}

func (g *guardedStore) request(do func() error) error {
	if err := g.outage.Load(); err != nil {
		return *err
	}
	err := do()
	if err == nil || format.IsLost(err) {
		g.failures.Store(0)
	} else if g.failures.Add(1) >= 3 {
		g.outage.Store(&err)
	}
	return err
}
