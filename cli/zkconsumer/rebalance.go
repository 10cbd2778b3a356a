package zkconsumer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sort"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"
)

// A group has no leader: each member computes the same assignment from the registrations (plan in assign.go),
// and the owner znodes keep two members from reading one partition. An attempt therefore fails with
// errConflict until the previous owner has rebalanced too. All of this runs on Run's goroutine. The show
// methods (progress.go) only send reads by which a barnabas node follows the rebalance.

func (c *Consumer) idsPath() string { return "/consumers/" + c.cfg.Group + "/ids" }
func (c *Consumer) ownerPath(cl Claim) string {
	return "/consumers/" + c.cfg.Group + "/owners/" + cl.Topic + "/" + strconv.Itoa(int(cl.Partition))
}
func (c *Consumer) offsetPath(cl Claim) string {
	return "/consumers/" + c.cfg.Group + "/offsets/" + cl.Topic + "/" + strconv.Itoa(int(cl.Partition))
}

// rebalance tries until one attempt succeeds. It returns an error only when ctx ended or Handle failed.
func (c *Consumer) rebalance(ctx context.Context) error {
	for failures := 1; ; failures++ {
		err := c.attempt(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errSessionLost): // the next attempt begins a new session
			failures = 0
			continue
		}
		c.stopReading()
		select {
		case err := <-c.failed:
			return err
		default:
		}
		if failures%c.cfg.RebalanceRetries == 0 {
			c.cfg.Log.Error("rebalance failed", "group", c.cfg.Group, "member", c.self, "attempts", failures, "error", err)
		} else {
			c.cfg.Log.Info("retrying rebalance", "group", c.cfg.Group, "member", c.self, "attempt", failures, "error", err)
		}
		if !c.backoff(ctx) {
			return ctx.Err()
		}
	}
}

// backoff waits for RebalanceBackoff or a rebalance request. It returns false if ctx ends.
func (c *Consumer) backoff(ctx context.Context) bool {
	t := time.NewTimer(c.cfg.RebalanceBackoff)
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.trigger:
	case <-ctx.Done():
		return false
	}
	return true
}

// attempt is one rebalance, in the order of 0.8.2: stop, commit, release, read, plan, read offsets,
// claim, start.
func (c *Consumer) attempt(ctx context.Context) error {
	gen, err := c.state.wait(ctx)
	if err != nil {
		return err
	}
	if err := c.showTrigger(ctx, gen); err != nil {
		return err
	}
	if err := c.register(ctx, gen); err != nil {
		return err
	}
	brokers, err := c.brokers(ctx, gen)
	if err != nil {
		return err
	}
	if len(brokers) == 0 {
		c.cfg.Log.Warn("no broker is registered; waiting for one", "group", c.cfg.Group)
		return nil // brokers() armed a watch
	}
	if err := c.showAttempt(ctx, gen); err != nil {
		return err
	}
	c.stopReading()
	if !c.cfg.DisableAutoCommit {
		if err := c.commit(ctx); err != nil {
			if errors.Is(err, errSessionLost) || ctx.Err() != nil {
				return err
			}
			c.cfg.Log.Warn("offsets were not committed before a rebalance", "group", c.cfg.Group, "error", err)
		}
	}
	c.cfg.Assigned(nil)
	if err := c.releaseAll(ctx, gen); err != nil {
		return err
	}
	claims, err := c.plan(ctx, gen)
	if err != nil {
		return err
	}
	offsets, err := c.readOffsets(ctx, gen, claims)
	if err != nil {
		return err
	}
	if err := c.claimAll(ctx, gen, claims, offsets); err != nil {
		return err
	}
	if err := c.showFinished(ctx, gen); err != nil {
		return err
	}
	c.cfg.Assigned(claims)
	c.cfg.Log.Info("rebalanced", "group", c.cfg.Group, "member", c.self, "partitions", len(claims))
	return c.startReading(ctx, gen, brokers, claims)
}

// register ensures that the member's ids znode exists in session gen. Positions from an earlier
// session are discarded uncommitted, because other members may already own those partitions.
func (c *Consumer) register(ctx context.Context, gen int) error {
	if c.registered != gen {
		c.stopReading()
		for _, h := range c.claims {
			h.position.consumed.Store(-1)
		}
	}
	reg, err := json.Marshal(registration{Version: 1, Subscription: c.cfg.Topics, Pattern: patternStatic,
		Timestamp: strconv.FormatInt(time.Now().UnixMilli(), 10)})
	if err != nil {
		return err
	}
	p := c.idsPath() + "/" + c.self
	if c.registered == gen {
		_, err := c.get(ctx, gen, p)
		if !errors.Is(err, zk.ErrNoNode) {
			return err
		}
		c.cfg.Log.Warn("the registration was deleted; registering again", "group", c.cfg.Group, "member", c.self)
	}
	for {
		err := c.createDeep(ctx, gen, p, reg, zk.FlagEphemeral)
		if err == nil {
			c.registered = gen
			return nil
		}
		if !errors.Is(err, zk.ErrNodeExists) {
			return fmt.Errorf("register as %s: %w", p, err)
		}
		mine, err := c.ownedBySession(ctx, gen, p)
		if err != nil {
			return err
		}
		if mine {
			c.registered = gen
			return nil
		}
		// The znode belongs to an earlier session with this member ID, which has yet to expire.
		c.cfg.Log.Info("waiting for the member's previous session to expire", "path", p)
		if err := c.waitGone(ctx, gen, p); err != nil {
			return err
		}
	}
}

// ownedBySession reports whether p is an ephemeral znode of the current session.
func (c *Consumer) ownedBySession(ctx context.Context, gen int, p string) (bool, error) {
	n, err := c.get(ctx, gen, p)
	if errors.Is(err, zk.ErrNoNode) {
		return false, nil
	}
	return err == nil && n.stat.EphemeralOwner == c.conn.SessionID(), err
}

// waitGone returns at once if p does not exist, and otherwise waits for its next watch event.
func (c *Consumer) waitGone(ctx context.Context, gen int, p string) error {
	type watched struct {
		exists bool
		events <-chan zk.Event
	}
	w, err := do(ctx, c, gen, func() (watched, error) {
		ok, _, events, err := c.conn.ExistsW(c.root + p)
		return watched{ok, events}, err
	})
	if err != nil || !w.exists {
		return err
	}
	select {
	case <-w.events:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// brokers returns the addresses of all brokers. If there are none, it sets a watch that triggers a
// rebalance when one registers.
func (c *Consumer) brokers(ctx context.Context, gen int) ([]string, error) {
	const dir = "/brokers/ids"
	ids, err := c.children(ctx, gen, dir)
	if err != nil {
		return nil, fmt.Errorf("list brokers: %w", err)
	}
	if len(ids) == 0 {
		if ids, err = c.childrenWatched(ctx, gen, dir); err != nil {
			return nil, fmt.Errorf("list brokers: %w", err)
		}
	}
	var out []string
	for _, id := range ids {
		n, err := c.get(ctx, gen, dir+"/"+id)
		if errors.Is(err, zk.ErrNoNode) {
			continue // deregistered since the listing
		}
		if err != nil {
			return nil, fmt.Errorf("read broker %s: %w", id, err)
		}
		addr, err := parseBroker(id, n.data, c.cfg.Protocol)
		if err != nil {
			c.cfg.Log.Warn("skipping broker", "error", err)
			continue
		}
		out = append(out, addr)
	}
	sort.Strings(out)
	return out, nil
}

// releaseAll deletes the current session's owner znodes. It leaves those of any other session,
// including this member's earlier ones.
func (c *Consumer) releaseAll(ctx context.Context, gen int) error {
	for cl := range c.claims {
		p := c.ownerPath(cl)
		mine, err := c.ownedBySession(ctx, gen, p)
		if err != nil {
			return fmt.Errorf("release %s: %w", cl, err)
		}
		if mine {
			if err := c.delete(ctx, gen, p, -1); err != nil && !errors.Is(err, zk.ErrNoNode) {
				return fmt.Errorf("release %s: %w", cl, err)
			}
		}
		delete(c.claims, cl)
	}
	return nil
}

// plan reads the members and topics, watches both, and computes this member's assignment.
func (c *Consumer) plan(ctx context.Context, gen int) ([]Claim, error) {
	// As in the Java consumer, this watch is set before the topics are read. A coordinator that assigns
	// partitions uses it to signal changes of both.
	ids, err := c.childrenWatched(ctx, gen, c.idsPath())
	if err != nil {
		return nil, fmt.Errorf("list members: %w", err)
	}
	parts := map[string][]int32{}
	for t := range c.cfg.Topics {
		data, err := c.getWatched(ctx, gen, "/brokers/topics/"+t)
		if errors.Is(err, zk.ErrNoNode) {
			continue // the watch fires when the topic is created
		}
		if err != nil {
			return nil, fmt.Errorf("read topic %s: %w", t, err)
		}
		if parts[t], err = parsePartitions(t, data); err != nil {
			return nil, err
		}
	}
	counts := map[string]map[string]int{}
	var allTopics []string
	for _, id := range ids {
		n, err := c.get(ctx, gen, c.idsPath()+"/"+id)
		if errors.Is(err, zk.ErrNoNode) {
			continue // left since the listing; the watch triggers another rebalance
		}
		if err != nil {
			return nil, fmt.Errorf("read member %s: %w", id, err)
		}
		m, err := parseMember(id, n.data)
		if err != nil {
			return nil, err
		}
		if m.reg.Pattern != patternStatic && allTopics == nil {
			if allTopics, err = c.children(ctx, gen, "/brokers/topics"); err != nil {
				return nil, fmt.Errorf("list topics: %w", err)
			}
		}
		if counts[id], err = m.streams(allTopics); err != nil {
			return nil, err
		}
	}
	return plan(c.self, counts, parts)
}

// readOffsets returns the committed offset of each claim, -1 for none.
func (c *Consumer) readOffsets(ctx context.Context, gen int, claims []Claim) (map[Claim]int64, error) {
	out := make(map[Claim]int64, len(claims))
	for _, cl := range claims {
		n, err := c.get(ctx, gen, c.offsetPath(cl))
		if errors.Is(err, zk.ErrNoNode) {
			out[cl] = -1
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read offset of %s: %w", cl, err)
		}
		if out[cl], err = strconv.ParseInt(string(n.data), 10, 64); err != nil {
			out[cl] = -1 // data that is not a number means no offset
		}
	}
	return out, nil
}

// claimAll creates the owner znodes. If any claim fails, it releases them all.
func (c *Consumer) claimAll(ctx context.Context, gen int, claims []Claim, offsets map[Claim]int64) error {
	czxids, err := c.topicCzxids(ctx, gen)
	if err != nil {
		return err
	}
	for _, cl := range claims {
		// Record the claim first: the create may succeed with its response lost, and releaseAll must
		// then find the znode.
		c.claims[cl] = &claimState{written: offsets[cl], topicCzxid: czxids[cl.Topic]}
		c.claims[cl].position.consumed.Store(offsets[cl])
		err := c.claim(ctx, gen, cl)
		if err == nil {
			continue
		}
		if rerr := c.releaseAll(ctx, gen); rerr != nil {
			return errors.Join(err, rerr)
		}
		return fmt.Errorf("claim %s: %w", cl, err)
	}
	return nil
}

// claim creates one owner znode. If another member owns it, claim returns errConflict and watches
// the znode, so that its release ends the backoff early.
func (c *Consumer) claim(ctx context.Context, gen int, cl Claim) error {
	const tries = 3 // the owner may release the znode between the create and the read
	for range tries {
		err := c.createDeep(ctx, gen, c.ownerPath(cl), []byte(threadID(c.self, cl.Stream)), zk.FlagEphemeral)
		if !errors.Is(err, zk.ErrNodeExists) {
			return err
		}
		if mine, err := c.ownedBySession(ctx, gen, c.ownerPath(cl)); err != nil || mine {
			return err
		}
		owner, err := c.getWatched(ctx, gen, c.ownerPath(cl))
		if !errors.Is(err, zk.ErrNoNode) {
			if err == nil {
				err = fmt.Errorf("%w: %s", errConflict, owner)
			}
			return err
		}
	}
	return fmt.Errorf("%w: ownership is changing", errConflict)
}

// topicCzxids returns the creation zxid of each subscribed topic that exists.
func (c *Consumer) topicCzxids(ctx context.Context, gen int) (map[string]int64, error) {
	czxids := map[string]int64{}
	for t := range c.cfg.Topics {
		n, err := c.get(ctx, gen, "/brokers/topics/"+t)
		if err == nil {
			czxids[t] = n.stat.Czxid
		} else if !errors.Is(err, zk.ErrNoNode) {
			return nil, fmt.Errorf("read topic %s: %w", t, err)
		}
	}
	return czxids, nil
}
