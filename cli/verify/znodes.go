package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

const (
	znodeClients = 3
	znodeOps     = 200 // writes of one znode: judging takes time that grows quickly
	znodeSession = 6 * time.Second
	judgeLimit   = 30 * time.Second // for the history of one znode
)

// znode is one that several clients write to, each time only if it has the version that they expect, with what they were told.
type znode struct {
	path string
	twin string // is written with it, in one multi; "": none

	mu      sync.Mutex
	history []porcupine.Operation
}

// answer is what a write to a znode was told.
type answer int

const (
	unknown answer = iota // nothing: it may have happened, at any time since
	done
	refused // the znode had another version
	found   // no write, but the read at the end; its input is the version that it found
)

// noZnode is the version of a znode that is not there.
const noZnode = int32(-1)

// versions is a znode as a state machine: its state is its version, a write's input the version that it expects.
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

func (r *Run) znodeRoot() string { return r.inChroot(r.name) }

func (r *Run) inChroot(name string) string {
	_, chroot, _ := strings.Cut(r.o.ZooKeeper, "/")
	return path.Join("/", chroot, name)
}

// startZnodes starts clients that write to the same znodes.
func (r *Run) startZnodes(ctx context.Context) error {
	if r.o.ZooKeeper == "" {
		return nil
	}
	first, err := r.dialZooKeeper()
	if err != nil {
		return err
	}
	defer first.Close()
	for begun := time.Now(); ; {
		_, err := first.Create(r.znodeRoot(), nil, 0, zk.WorldACL(zk.PermAll))
		if err == nil || errors.Is(err, zk.ErrNodeExists) {
			break
		}
		if time.Since(begun) > r.o.Patience || !pause(ctx, 100*time.Millisecond) {
			return fmt.Errorf("create %s at %s: %w", r.znodeRoot(), r.o.ZooKeeper, err)
		}
	}
	_, err = first.Multi(&zk.CheckVersionRequest{Path: r.znodeRoot(), Version: -1})
	hasMulti := err == nil // not below feature level 2
	shared := make(chan *znode)
	r.writers.wg.Go(func() { // hands each znode out until it has been written to often enough
		defer close(shared)
		for i := 0; ; i++ {
			z := &znode{path: fmt.Sprint(r.znodeRoot(), "/", i)}
			if hasMulti && i%2 == 0 {
				z.twin = z.path + "-twin"
			}
			r.znodes = append(r.znodes, z)
			for range znodeOps {
				select {
				case shared <- z:
				case <-r.writers.ctx.Done():
					return
				}
			}
		}
	})
	succeeded := r.progress.expect("writes to znodes")
	for range znodeClients {
		conn, err := r.dialZooKeeper()
		if err != nil {
			return err
		}
		r.writers.wg.Go(func() {
			defer conn.Close()
			seen := sightings{}
			for z := range shared {
				if r.write(conn, z, &seen) {
					succeeded()
				}
				pause(r.writers.ctx, r.paced(10))
			}
		})
	}
	r.writers.wg.Go(r.holdEphemerals)
	r.writers.wg.Go(func() { r.sessions(r.touchRoot) })
	r.writers.wg.Go(func() { r.sessions(r.watchRoot) })
	return nil
}

// sightings are the newest versions that a session has been told.
type sightings struct {
	session int64
	version map[string]int32
}

// see notes a version, and says whether the session went back in time.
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

// write reads the znode and writes to it, if nobody else has meanwhile.
func (r *Run) write(conn *session, z *znode, seen *sightings) (written bool) {
	began := conn.SessionID()
	expects, err := z.version(conn)
	if err != nil {
		return false
	}
	if before, back := seen.see(conn, z.path, expects); back && conn.SessionID() == began {
		r.ledger.fault(check.Fault{Rule: "went back", What: fmt.Sprintf("a session saw version %d of %s, and then %d", before, z.path, expects)})
	}
	if expects == noZnode {
		if expects = 0; z.create(conn) != nil {
			return false
		}
	}
	asked := r.sinceStart()
	stat, err := r.set(conn, z, expects)
	op := porcupine.Operation{Input: expects, Call: asked, Output: unknown, Return: math.MaxInt64}
	switch {
	case err == nil:
		op.Output, op.Return = done, r.sinceStart()
		seen.see(conn, z.path, stat.Version)
		r.ledger.wroteNode()
	case errors.Is(err, zk.ErrBadVersion):
		op.Output, op.Return = refused, r.sinceStart()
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

// set writes the twin first, and at any version. So it gets ahead of the znode if a part of a refused multi stays.
func (r *Run) set(conn *session, z *znode, expects int32) (*zk.Stat, error) {
	if z.twin == "" {
		return conn.Set(z.path, nil, expects)
	}
	parts, err := conn.Multi(&zk.SetDataRequest{Path: z.twin, Version: -1}, &zk.SetDataRequest{Path: z.path, Version: expects})
	if err != nil {
		return nil, err
	}
	twin, own := parts[0].Stat, parts[1].Stat
	if twin.Version != own.Version {
		r.ledger.fault(check.Fault{Rule: "torn multi", What: fmt.Sprintf("%s has version %d, and its twin %d", z.path, own.Version, twin.Version)})
	}
	return own, nil
}

func (r *Run) sinceStart() int64 { return int64(time.Since(r.ledger.begun)) }

// judgeZooKeeper looks at what the writers have left. A new session sees all that was written before it.
func (r *Run) judgeZooKeeper(ctx context.Context, v *Verdict) {
	if r.o.ZooKeeper == "" {
		return
	}
	s, err := r.dialZooKeeper()
	if err == nil {
		defer s.Close()
		v.Faults = append(v.Faults, r.judgeEphemerals(ctx, s)...)
		err = r.readZnodes(ctx, s)
	}
	if err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: err.Error()})
	}
	r.judgeZnodes(v)
}

// readZnodes ends each history with a read. Else a znode could lose its writes once the clients have gone on to the next.
func (r *Run) readZnodes(ctx context.Context, s *session) error {
	for _, z := range r.znodes {
		if len(z.history) == 0 { // it may never have been made
			continue
		}
		asked := r.sinceStart()
		version, err := z.version(s)
		for begun := time.Now(); err != nil; version, err = z.version(s) {
			if time.Since(begun) > r.o.Patience || !pause(ctx, 100*time.Millisecond) {
				return fmt.Errorf("the version of %s: %w", z.path, err)
			}
		}
		z.history = append(z.history, porcupine.Operation{Input: version, Output: found, Call: asked, Return: r.sinceStart()})
	}
	return nil
}

// judgeZnodes (C9): the writes to each znode have one order that fits with all answers and their times.
func (r *Run) judgeZnodes(v *Verdict) {
	for _, z := range r.znodes {
		r.judgeOrder(v, versions.ToModel(), z.history, z.path)
	}
}

// judgeOrder has porcupine look for one order of what was done with a thing.
func (r *Run) judgeOrder(v *Verdict, model porcupine.Model, history []porcupine.Operation, thing string) {
	switch porcupine.CheckOperationsTimeout(model, history, judgeLimit) {
	case porcupine.Illegal:
		v.Faults = append(v.Faults, check.Fault{Rule: "no order of writes", What: fmt.Sprintf("%d answers about %s contradict each other: %s", len(history), thing, misfit(model, history))})
	case porcupine.Unknown:
		v.Unjudged = append(v.Unjudged, thing)
	}
}

// misfit tells where the longest order of a history ends, and the first answer that it leaves out.
func misfit(model porcupine.Model, history []porcupine.Operation) string {
	_, info := porcupine.CheckOperationsVerbose(model, history, judgeLimit)
	var longest []int
	for _, order := range slices.Concat(info.PartialLinearizations()...) {
		if len(order) > len(longest) {
			longest = order
		}
	}
	first := porcupine.Operation{Return: math.MaxInt64}
	for i, op := range history {
		if op.Return <= first.Return && !slices.Contains(longest, i) {
			first = op
		}
	}
	tell := func(op porcupine.Operation) string {
		return fmt.Sprintf("%s at %.1f s", model.DescribeOperation(op.Input, op.Output), time.Duration(op.Call).Seconds())
	}
	if len(longest) == 0 {
		return tell(first) + " cannot be the first"
	}
	return tell(first) + " cannot follow " + tell(history[longest[len(longest)-1]])
}

func (r *Run) removeZnodes() error {
	if r.o.ZooKeeper == "" {
		return nil
	}
	conn, err := r.dialZooKeeper()
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Sync(r.znodeRoot()); err != nil {
		return err
	}
	// Apache Kafka deletes no group of ZooKeeper's. The next run of this seed would begin at its offsets.
	return errors.Join(conn.removeAll(r.znodeRoot()), conn.removeAll(r.inChroot("consumers/"+r.name+"-"+oldGroup)))
}

func (s *session) removeAll(root string) error {
	names, _, err := s.Children(root)
	for i := 0; err == nil && i < len(names); i++ {
		err = s.removeAll(root + "/" + names[i])
	}
	if err == nil {
		err = s.Delete(root, -1)
	}
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return err
}
