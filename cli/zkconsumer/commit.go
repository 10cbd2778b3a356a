package zkconsumer

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/go-zookeeper/zk"
)

// A commit copies positions, which the reader advances, to the group's offset znodes. It runs on Run's
// goroutine: periodically, before a rebalance releases the claims, and at the end. claimState defines the
// fields that it compares. c.registered is the generation of the session in which the member last registered;
// in a later session, other members may own the partitions.

// dirty reports whether a commit would write something.
func (c *Consumer) dirty() bool {
	for _, h := range c.claims {
		if n := h.position.consumed.Load(); n >= 0 && n != h.written {
			return true
		}
	}
	return false
}

// commit writes the offset of each owned partition that moved since it was last written or read.
// Offsets of another session's claims are never written.
func (c *Consumer) commit(ctx context.Context) error {
	if !c.dirty() {
		return nil
	}
	gen, err := c.state.wait(ctx)
	if err != nil {
		return err
	}
	if gen != c.registered {
		return errSessionLost
	}
	czxids, err := c.topicCzxids(ctx, gen)
	if err != nil {
		return err
	}
	var faults []error
	for cl, h := range c.claims {
		n := h.position.consumed.Load()
		if n < 0 || n == h.written {
			continue
		}
		if h.topicCzxid != czxids[cl.Topic] {
			c.requestRebalance()
			continue // the topic was deleted, and its offset would skip records of a new one
		}
		// Flush follows the load of n, so it covers every record below the committed offset.
		if c.cfg.Flush != nil {
			if err := c.cfg.Flush(); err != nil {
				return err
			}
		}
		if err := c.commitOne(ctx, gen, c.offsetPath(cl), []byte(strconv.FormatInt(n, 10))); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", cl, err))
			continue
		}
		h.written = n
	}
	return errors.Join(faults...)
}

// commitOne sets an offset znode, and creates it on the first commit. The create finds it present if another
// client was faster, or if do repeated the request after a lost response.
func (c *Consumer) commitOne(ctx context.Context, gen int, p string, data []byte) error {
	err := c.set(ctx, gen, p, data)
	if !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	if err = c.createDeep(ctx, gen, p, data, 0); errors.Is(err, zk.ErrNodeExists) {
		err = c.set(ctx, gen, p, data)
	}
	return err
}
