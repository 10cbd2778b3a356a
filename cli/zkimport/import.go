package zkimport

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

const connections = 32 // to the target, which serializes the writes of each connection

// Config specifies the source, target and scope of an import.
type Config struct {
	From   Source
	To     Servers
	Path   string // root of the subtree to copy
	Delete bool   // delete znodes that exist only at the target
	DryRun bool
	// KafkaSettings also copies topic configurations, quotas, SCRAM credentials and Kafka ACLs.
	KafkaSettings bool
	// IgnoreACLs copies those settings even if the target protects them less. Passwords still stay hidden.
	IgnoreACLs bool
	// Planned is called for each change that DryRun skips. Calls are serialized.
	Planned func(what, path string)
	// DialAnonymous connects to the target without SASL or a client certificate, to check what
	// unauthenticated clients may do. The default is plain TCP.
	DialAnonymous func(ctx context.Context, addr string) (net.Conn, error)
}

// Import copies a tree. Each comparison walks the whole tree and writes only the differences, so an
// import can be interrupted and restarted at any point.
type Import struct {
	Config
	to        [connections]*ensemble
	anonymous *ensemble     // unauthenticated session at the target
	next      atomic.Uint32 // round-robin index into to
	seen      *sync.Map     // paths seen at the source since Follow began; nil before
	roots     sync.Map      // the root aliases found so far; roots.go defines the term
	Figures   Figures
	left      leftovers // what was skipped since the latest Compare began

	batcher createBatcher

	planning sync.Mutex // serializes the calls of Planned
}

// Figures counts the znodes compared and written, and the sequence counters raised.
type Figures struct {
	Compared, Created, Changed, Deleted, Counters atomic.Int64
}

func (f *Figures) changes() int64 {
	return f.Created.Load() + f.Changed.Load() + f.Deleted.Load() + f.Counters.Load()
}

func (f *Figures) String() string {
	return fmt.Sprintf("%d nodes compared, %d created, %d changed, %d deleted, %d counters raised",
		f.Compared.Load(), f.Created.Load(), f.Changed.Load(), f.Deleted.Load(), f.Counters.Load())
}

// New returns an import that connects on first use. The caller must close it.
func New(c Config) *Import {
	if c.DialAnonymous == nil {
		c.DialAnonymous = zkclient.Dial
	}
	withoutCredentials := Servers{Addrs: c.To.Addrs, Chroot: c.To.Chroot, Dial: c.DialAnonymous}
	im := &Import{Config: c, anonymous: newEnsemble(withoutCredentials, 0, nil)}
	for i := range im.to {
		im.to[i] = newEnsemble(c.To, i, nil)
	}
	return im
}

// plan reports a change to Planned during a dry run.
func (im *Import) plan(what, path string) {
	if im.DryRun && im.Planned != nil {
		im.planning.Lock()
		defer im.planning.Unlock()
		im.Planned(what, path)
	}
}

// Reach checks that a server of the target responds.
func (im *Import) Reach(ctx context.Context) error { return im.to[0].sync(ctx) }

// Close ends the sessions at the target.
func (im *Import) Close() {
	im.anonymous.client.Close()
	for _, e := range im.to {
		e.client.Close()
	}
}

// target returns the next target connection in round-robin order.
func (im *Import) target() *ensemble { return im.to[im.next.Add(1)%connections] }

// catchUp syncs all target connections, so that each sees the writes of the others.
func (im *Import) catchUp(ctx context.Context) error {
	return zkclient.Each(ctx, im.to[:], func(ctx context.Context, e *ensemble) error { return e.sync(ctx) })
}

// write sends a write to the target. It returns tooLarge for a request above the frame limit,
// without sending it.
func (im *Import) write(ctx context.Context, op jute.Op, r zkclient.Request) (jute.Code, error) {
	const headerBytes = 8 // xid and opcode
	if len(r.Append(nil))+headerBytes > jute.MaxFrame {
		return tooLarge, nil
	}
	a, err := im.target().client.Call(ctx, op, r)
	return a.Code, err
}

// tooLarge is a local error code that no server returns.
const tooLarge jute.Code = -1000
