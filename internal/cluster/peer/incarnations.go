package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A copy of a data directory has the ID and the certificate of its original. Only the address tells
// them apart, so an incarnation is confirmed by a handshake on a connection that this node has dialed,
// or else a witness (witness.go). See "Copies of nodes" in docs/dev/design/peers.md.

const (
	// checkLifetime is how long the result of a check is reused.
	checkLifetime = 250 * time.Millisecond
	// checkMemory is how long the check of an incarnation is kept after it has stopped calling.
	checkMemory = time.Minute
)

// confirmation says when a method refuses a caller whose incarnation cannot be confirmed.
type confirmation int

const (
	confirmationOptional confirmation = iota
	// confirmationIfListed exempts a caller that is not in the address book. The hosts of a migration
	// have none, and need not be able to dial each other.
	confirmationIfListed
	// confirmationRequired has no such exemption. A member is missing from the address book of a node
	// that is starting or behind, and recording the start of a copy would stop the original.
	confirmationRequired
)

// requires reports whether a caller must be confirmed.
func (c *Cluster) requires(need confirmation, caller id.DirectoryID) bool {
	if need == confirmationIfListed {
		_, listed := c.Address(caller)
		return listed
	}
	return need != confirmationOptional
}

// incarnation identifies one run of a node's process.
type incarnation struct {
	directory id.DirectoryID
	number    uint64
}

// incarnationCheck is the state of an incarnation that called before it was confirmed.
type incarnationCheck struct {
	running chan struct{} // closed when the probe ends; nil unless one runs
	ended   time.Time     // of the last probe; zero before the first has ended
	refusal error         // its result: nil, or an *Error with CodeDuplicate or CodeNotMember
}

// incarnations records which process each member is. An incarnation is accepted if it is its directory's
// confirmed or witnessed one. Any other that calls gets an entry in checks, with at most one probe running.
// mu guards the maps and the checks in them.
// A witness is another member that is asked which process responds at the address, when this node finds none
// there.
type incarnations struct {
	mu        sync.Mutex
	confirmed map[id.DirectoryID]uint64 // the last one that this node has found at the member's address
	witnessed map[id.DirectoryID]uint64 // one that only a witness has found there since
	checks    map[incarnation]*incarnationCheck
}

// accepts reports whether a caller needs no check.
func (in *incarnations) accepts(peer Identity) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.acceptsLocked(incarnation{peer.Directory, peer.Incarnation})
}

func (in *incarnations) acceptsLocked(i incarnation) bool {
	witnessed, ok := in.witnessed[i.directory]
	return in.confirmed[i.directory] == i.number || ok && witnessed == i.number
}

// confirm records the process that has responded at a member's address.
func (in *incarnations) confirm(peer Identity) {
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.witnessed, peer.Directory)
	if in.confirmed[peer.Directory] != peer.Incarnation {
		in.confirmed[peer.Directory] = peer.Incarnation
		maps.DeleteFunc(in.checks, func(i incarnation, _ *incarnationCheck) bool { return i.directory == peer.Directory })
	}
}

// mayHaveMoved reports whether a member has called from a process that was not found at its address.
func (in *incarnations) mayHaveMoved(d id.DirectoryID) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	for i, check := range in.checks {
		if i.directory == d && CodeOf(check.refusal) != CodeDuplicate {
			return true
		}
	}
	_, foundOnlyByWitness := in.witnessed[d]
	return foundOnlyByWitness
}

// checkIncarnation refuses a caller if another process responds at its address. If nothing responds
// there, the caller may be a copy of a node that is restarting, or a member behind an outdated DNS
// record. It is then refused only if strict is set, and until a witness confirms it.
func (c *Cluster) checkIncarnation(ctx context.Context, peer Peer, strict bool) error {
	if !peer.Member {
		return nil
	}
	in, key := &c.incarnations, incarnation{peer.Directory, peer.Incarnation}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.acceptsLocked(key) {
		return nil
	}
	check := in.checks[key]
	if check == nil {
		maps.DeleteFunc(in.checks, func(_ incarnation, old *incarnationCheck) bool {
			return old.running == nil && time.Since(old.ended) > checkMemory
		})
		check = new(incarnationCheck)
		in.checks[key] = check
	}
	if check.running == nil && time.Since(check.ended) >= checkLifetime {
		check.running = make(chan struct{})
		c.wg.Go(func() { c.runCheck(check, peer.Identity) }) // Stop is still waiting for the caller
	}
	// A caller waits for the first probe. Later it gets the previous result while a new probe runs, except
	// that a strict caller that was refused waits for the new one.
	if running := check.running; running != nil && (check.ended.IsZero() || strict && check.refusal != nil) {
		in.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
		}
		in.mu.Lock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if in.acceptsLocked(key) || !strict && CodeOf(check.refusal) != CodeDuplicate {
		return nil
	}
	return check.refusal
}

func (c *Cluster) runCheck(check *incarnationCheck, peer Identity) {
	refusal := c.locate(peer)
	if refusal != nil && c.ctx.Err() == nil {
		c.refusalLog.Log(c.log, slog.LevelWarn, refusedPeer{host: peer.Addr, node: true}, time.Now(),
			"cluster: refusing a process that does not respond at its member's address", "directory", peer.Directory, "error", refusal)
	}
	c.incarnations.mu.Lock()
	close(check.running)
	check.running, check.ended, check.refusal = nil, time.Now(), refusal
	c.incarnations.mu.Unlock()
	if CodeOf(refusal) == CodeNotMember { // after the check has ended, so that no call waits for a silent witness
		c.askWitness(peer)
	}
}

// locate probes the member's known address and then, in case it has moved, the one that the caller
// advertises. The first process of that directory to respond is the member. It returns nil if that is the
// caller, CodeDuplicate if it is another process, and CodeNotMember if none responds.
func (c *Cluster) locate(caller Identity) error {
	if caller.Directory == c.cfg.Directory {
		return errDuplicate(caller.Directory, c.Self().Addr)
	}
	addrs := []string{caller.Addr}
	addr, known := c.Address(caller.Directory)
	if known && addr != caller.Addr {
		addrs = []string{addr, caller.Addr}
	}
	var failure error
	for _, addr := range addrs {
		nc, found, err := c.dial(c.ctx, kindProbe, addr, caller.Directory) // confirms what it finds
		if failure = err; err != nil {
			continue
		}
		nc.Close()
		if found.Incarnation != caller.Incarnation {
			return errDuplicate(caller.Directory, addr)
		}
		return nil
	}
	return &Error{
		Code: CodeNotMember,
		Message: fmt.Sprintf("%s does not respond at its advertised address (%v): correct its cluster.advertised.listener or check the network",
			caller.Directory, failure),
	}
}

func errDuplicate(d id.DirectoryID, addr string) error {
	return &Error{
		Code: CodeDuplicate,
		Message: fmt.Sprintf("another process runs with the data directory %s at %s, so the caller is a copy of that node: stop it",
			d, addr),
	}
}

// refusesCaller reports whether err concerns the caller rather than the call. Its cause may be tied to
// the connection: the certificate that was presented, or the IP address that was dialed.
func refusesCaller(err error) bool {
	var e *Error
	return errors.As(err, &e) && (e.Code == CodeNotMember || e.Code == CodeDuplicate)
}
