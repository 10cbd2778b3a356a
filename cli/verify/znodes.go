package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/anishathalye/porcupine"
	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// znodes is the ZooKeeper workload: competing conditional writers, plus the checks in sessions.go.
type znodes struct {
	*load
	all []*znode // owned by the generating goroutine until the writers stop
}

const (
	znodeClients = 3
	znodeOps     = 200 // writes per znode; checking time grows steeply with it
)

// znode holds the history of concurrent compare-and-set writes to one path.
type znode struct {
	path string
	twin string // optional second path, written in the same multi

	mu      sync.Mutex
	history []porcupine.Operation
}

// writeOutcome is the outcome of a znode operation.
type writeOutcome int

const (
	unknown writeOutcome = iota // no response: the write may take effect at any later time
	done
	refused // BadVersion
	found   // the final read, whose input is the observed version
)

// noZnode is the version of a znode that is not there.
const noZnode = int32(-1)

// versions is a znode as a state machine: its state is its version, a write's input the version
// that it expects.
var versions = porcupine.NondeterministicModel{
	DescribeOperation: func(input, output any) string {
		switch {
		case output == refused:
			return fmt.Sprint("a refused write to version ", input)
		case output == found && input == noZnode:
			return "a read that does not find it"
		case output == found:
			return fmt.Sprint("a read of version ", input)
		}
		return fmt.Sprint("a write to version ", input)
	},
	Init: func() []any { return []any{int32(0)} },
	Step: func(state, input, output any) []any {
		now, expects := state.(int32), input.(int32)
		switch {
		case output == done && now == expects:
			return []any{now + 1}
		case output == refused && now != expects, output == unknown && now != expects, output == found && now == expects:
			return []any{now}
		case output == unknown:
			return []any{now, now + 1}
		}
		return nil
	},
	Equal: func(a, b any) bool { return a == b },
}

func (zs *znodes) start(ctx context.Context) error {
	if zs.o.ZooKeeper == "" {
		return nil
	}
	first, err := zs.dialZooKeeper()
	if err != nil {
		return err
	}
	defer first.Close()
	err = zs.retry(ctx, func() error {
		if _, err := first.Create(zs.znodeRoot(), nil, 0, zk.WorldACL(zk.PermAll)); !errors.Is(err, zk.ErrNodeExists) {
			return err
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("create %s at %s: %w", zs.znodeRoot(), zs.o.ZooKeeper, err)
	}
	_, err = first.Multi(&zk.CheckVersionRequest{Path: zs.znodeRoot(), Version: -1})
	hasMulti := err == nil // ZooKeeper has it from 3.4 on
	shared := make(chan *znode)
	zs.writers.wg.Go(func() { // hands each znode out until it has been written to often enough
		defer close(shared)
		for i := 0; ; i++ {
			z := &znode{path: fmt.Sprint(zs.znodeRoot(), "/", i)}
			if hasMulti && i%2 == 0 {
				z.twin = z.path + "-twin"
			}
			zs.all = append(zs.all, z)
			for range znodeOps {
				select {
				case shared <- z:
				case <-zs.writers.ctx.Done():
					return
				}
			}
		}
	})
	succeeded := zs.progress.expect("writes to znodes")
	for range znodeClients {
		conn, err := zs.dialZooKeeper()
		if err != nil {
			return err
		}
		zs.writers.wg.Go(func() {
			defer conn.Close()
			seen := sightings{}
			for z := range shared {
				if zs.write(conn, z, &seen) {
					succeeded()
				}
				clock.Sleep(zs.writers.ctx, zs.paced(10))
			}
		})
	}
	sessions{zs.load}.start()
	return nil
}

// sightings holds the highest version of each znode that a session has observed.
type sightings struct {
	session int64
	version map[string]int32
}

// see records a version and reports whether the session previously saw a higher one.
func (s *sightings) see(conn *session, path string, version int32) (before int32, back bool) {
	if id := conn.SessionID(); id != s.session || s.version == nil {
		s.session, s.version = id, map[string]int32{}
	}
	before, seen := s.version[path]
	if seen && version < before {
		return before, true
	}
	s.version[path] = version
	return before, false
}

// write reads the znode's version, attempts a conditional write and records the outcome.
func (zs *znodes) write(conn *session, z *znode, seen *sightings) (written bool) {
	began := conn.SessionID()
	expects, err := z.version(conn)
	if err != nil {
		return false
	}
	// Reads are monotonic only within a session, so a lower version counts only if the session is the same.
	if before, back := seen.see(conn, z.path, expects); back && conn.SessionID() == began {
		zs.ledger.fault(check.Fault{
			Rule: "went back",
			What: fmt.Sprintf("a session saw version %d of %s, and then %d", before, z.path, expects),
		})
	}
	if expects == noZnode {
		if expects = 0; z.create(conn) != nil {
			return false
		}
	}
	asked := zs.sinceStart()
	stat, err := zs.set(conn, z, expects)
	op := porcupine.Operation{Input: expects, Call: asked, Output: unknown, Return: math.MaxInt64}
	switch {
	case err == nil:
		op.Output, op.Return = done, zs.sinceStart()
		seen.see(conn, z.path, stat.Version)
		zs.ledger.wroteNode()
	case errors.Is(err, zk.ErrBadVersion):
		op.Output, op.Return = refused, zs.sinceStart()
	}
	z.mu.Lock()
	z.history = append(z.history, op)
	z.mu.Unlock()
	return err == nil
}

func (z *znode) version(conn *session) (int32, error) {
	_, stat, err := conn.Get(z.path)
	if errors.Is(err, zk.ErrNoNode) {
		return noZnode, nil
	}
	if err != nil {
		return 0, err
	}
	return stat.Version, nil
}

func (z *znode) create(conn *session) (err error) {
	open := zk.WorldACL(zk.PermAll)
	if z.twin == "" {
		_, err = conn.Create(z.path, nil, 0, open)
	} else {
		_, err = conn.Multi(&zk.CreateRequest{Path: z.twin, Acl: open}, &zk.CreateRequest{Path: z.path, Acl: open})
	}
	return err
}

// set writes the twin first and unconditionally, so a partially applied multi leaves the twin's
// version ahead.
func (zs *znodes) set(conn *session, z *znode, expects int32) (*zk.Stat, error) {
	if z.twin == "" {
		return conn.Set(z.path, nil, expects)
	}
	parts, err := conn.Multi(&zk.SetDataRequest{Path: z.twin, Version: -1}, &zk.SetDataRequest{Path: z.path, Version: expects})
	if err != nil {
		return nil, err
	}
	twin, own := parts[0].Stat, parts[1].Stat
	if twin.Version != own.Version {
		zs.ledger.fault(check.Fault{
			Rule: "torn multi",
			What: fmt.Sprintf("%s has version %d, and its twin %d", z.path, own.Version, twin.Version),
		})
	}
	return own, nil
}

// verify checks the final state from a new session, which must see all earlier writes.
func (zs *znodes) verify(ctx context.Context, v *Verdict) error {
	if zs.o.ZooKeeper == "" {
		return nil
	}
	s, err := zs.dialZooKeeper()
	if err == nil {
		defer s.Close()
		v.Faults = append(v.Faults, sessions{zs.load}.verifyEphemerals(ctx, s)...)
		err = zs.readFinal(ctx, s)
	}
	if err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: err.Error()})
	}
	zs.verifyWrites(v)
	return nil
}

// readFinal appends a read to each history, to detect writes lost after the clients moved on to the
// next znode.
func (zs *znodes) readFinal(ctx context.Context, s *session) error {
	for _, z := range zs.all {
		if len(z.history) == 0 { // it may never have been made
			continue
		}
		asked := zs.sinceStart()
		var version int32
		if err := zs.retry(ctx, func() (err error) { version, err = z.version(s); return err }); err != nil {
			return fmt.Errorf("the version of %s: %w", z.path, err)
		}
		z.history = append(z.history, porcupine.Operation{Input: version, Output: found, Call: asked, Return: zs.sinceStart()})
	}
	return nil
}

// verifyWrites (C9) checks that each znode's history is linearizable.
func (zs *znodes) verifyWrites(v *Verdict) {
	for _, z := range zs.all {
		checkLinearizable(v, versions.ToModel(), z.history, z.path)
		zs.traceOperations(versions.ToModel(), z.history, z.path)
	}
}

func (zs *znodes) left() (left leftovers) {
	if zs.o.ZooKeeper != "" {
		left.znodes = []string{zs.znodeRoot()}
	}
	return left
}
