package kafka

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition"
)

// Produce responses before v8 have no error message, and many clients report nothing but the code. The cause of
// a refused batch is therefore logged, once for each client, topic and error code.

// maxRefusalKinds is the number of remembered refusals at which all are forgotten.
const maxRefusalKinds = 4096

type refusalKind struct {
	host, client, topic string
	code                int16
}

// refusalSeed lets refusedBatches keep hashes, because a client ID can have 32 KiB.
var refusalSeed = maphash.MakeSeed()

// refusedBatches remembers the refusals that have been logged. The zero value is ready.
type refusedBatches struct {
	mu     sync.Mutex
	logged map[uint64]bool
}

// once calls log unless an earlier call for the kind has returned true.
func (r *refusedBatches) once(kind refusalKind, log func() bool) {
	hash := maphash.Comparable(refusalSeed, kind)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.logged[hash] {
		return
	}
	if r.logged == nil || len(r.logged) >= maxRefusalKinds {
		r.logged = map[uint64]bool{}
	}
	r.logged[hash] = log()
}

// logRefusedBatch logs the error of an append if the client's records have caused it.
func (h *partitionHandlers) logRefusedBatch(c *call, topic string, n int32, err error) {
	if !partition.IsRefusedPayload(err) {
		return
	}
	h.refused.once(refusalKind{c.host, c.clientID, topic, partition.Code(err)}, func() bool {
		_, allowed := h.lines.Allow(lineKind{host: c.host, why: "refused batch"}, time.Now()) // a client may vary its ID
		if allowed {
			h.log.Warn("refused a producer's records; repeats are not logged",
				"client", c.clientID, "address", c.addr, "topic", topic, "partition", n, "version", c.version, "error", err)
		}
		return allowed
	})
}
