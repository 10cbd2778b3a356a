package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A call can reach a member across a cut link through a relay, which is a third member that still receives its frames.
// Nodes of 0.10.0 and earlier can be the target, but not the relay.

const (
	// methodCanRelay takes the target's directory ID, and fails unless the callee receives its frames.
	methodCanRelay = "cluster.can-relay"
	// methodRelay takes the target's directory ID, a method and its payload, and returns the target's reply.
	methodRelay = "cluster.relay"
	// relayDelay is how often a call checks whether its target has fallen silent. It is also the time in which
	// a member must offer to relay, and so the most that a frozen bystander adds to a call.
	relayDelay = 250 * time.Millisecond
)

var errNoRelay = fmt.Errorf("%w: no member can relay the call", ErrUnreachable)

// HandleRelayed is Handle for a method that may also be called through a relay. The handler must not depend on its
// caller, and must tolerate running twice for one call.
func (c *Cluster) HandleRelayed(method string, f HandlerFunc) {
	c.handle(method, handler{f: vec(f), relayed: true})
}

// callResult is the outcome of a call that runs in the background.
type callResult struct {
	reply []byte
	err   error
}

// isResponse reports whether the result comes from the callee, even if it is an error.
func (r callResult) isResponse() bool { return r.err == nil || CodeOf(r.err) != 0 }

func inBackground(call func() ([]byte, error)) <-chan callResult {
	done := make(chan callResult, 1)
	go func() {
		reply, err := call()
		done <- callResult{reply, err}
	}()
	return done
}

// CallOrRelay is CallBulk for a member that may be down or cut off, and a method of HandleRelayed. It tries the direct
// link and the relays, and returns the first reply. It does not wait for a target that has exited (ErrExited), or
// whose frames reach no member (ErrUnreachable).
// A member is active (peerActive) if a frame from it has arrived within lease.Duration, and has exited if its host
// has just closed a connection in an orderly way.
func (c *Cluster) CallOrRelay(ctx context.Context, t Target, method string, payload []byte) ([]byte, error) {
	_, target, err := c.resolve(t)
	if err != nil {
		return nil, err
	}
	if c.contacts.state(target) == peerExited {
		return nil, fmt.Errorf("cluster: %s: %w", t, ErrExited)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	direct := inBackground(func() ([]byte, error) { return c.CallBulk(ctx, t, method, payload) })
	var directErr error
	// A relay would repeat a large response that is only slow, and so delay it further.
	for direct != nil && c.contacts.state(target) == peerActive {
		select {
		case r := <-direct:
			if r.isResponse() {
				return r.reply, r.err
			}
			direct, directErr = nil, r.err
		case <-time.After(relayDelay):
		}
	}
	relayed := inBackground(func() ([]byte, error) { return c.callThroughRelay(ctx, target, method, payload) })
	var relayErr error
	for direct != nil || relayed != nil {
		select {
		case r := <-direct:
			if r.isResponse() {
				return r.reply, r.err
			}
			direct, directErr = nil, r.err
		case r := <-relayed:
			if r.err == nil {
				return r.reply, nil
			}
			relayed, relayErr = nil, r.err
			if c.contacts.state(target) != peerActive {
				direct = nil
			}
		}
	}
	return nil, fmt.Errorf("cluster: %s: %w", t, errors.Join(directErr, relayErr))
}

// callThroughRelay asks all active members at once whether they can relay, and tries those that can one by one.
func (c *Cluster) callThroughRelay(ctx context.Context, target id.DirectoryID, method string, payload []byte) ([]byte, error) {
	const declined id.DirectoryID = ""
	members := c.addresses()
	offers := make(chan id.DirectoryID, len(members))
	askCtx, cancel := context.WithTimeout(ctx, relayDelay)
	defer cancel()
	asked := 0
	for member := range members {
		if member == target || c.contacts.state(member) != peerActive {
			continue
		}
		asked++
		go func() {
			_, err := c.Call(askCtx, ToDirectory(member), methodCanRelay, []byte(target))
			if err != nil {
				member = declined
			}
			offers <- member
		}()
	}
	request := append(appendString(appendString(nil, string(target)), method), payload...)
	failure := errNoRelay
	for range asked {
		relay := <-offers
		if relay == declined {
			continue
		}
		reply, err := c.CallBulk(ctx, ToDirectory(relay), methodRelay, request)
		if err == nil {
			return reply, nil
		}
		// The error is not wrapped, because its code would pass for the target's response.
		failure = fmt.Errorf("%w: through %s: %v", ErrUnreachable, relay, err)
	}
	return nil, failure
}

func (c *Cluster) handleCanRelay(_ context.Context, _ Peer, target []byte) ([]byte, error) {
	if c.contacts.state(id.DirectoryID(target)) != peerActive {
		return nil, ErrUnreachable
	}
	return nil, nil
}

func (c *Cluster) handleRelay(ctx context.Context, _ Peer, request []byte) ([]byte, error) {
	r := &reader{b: request}
	target := id.DirectoryID(r.string())
	method := r.string()
	c.mu.Lock()
	permitted := c.handlers[method].relayed // a truncated request names no method
	c.mu.Unlock()
	if !permitted {
		return nil, fmt.Errorf("method %q cannot be relayed", method)
	}
	return c.CallBulk(ctx, ToDirectory(target), method, r.b)
}
