package zkconsumer

import (
	"context"
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"
)

// A barnabas node follows a member's rebalance by the requests that the JVM consumer sends
// (zkcompat/jvmconsumer), and interrupts a member whose outcome it does not know at every change of the
// group. This consumer therefore sends the same reads, although it does not need their results.

// showTrigger marks the next attempt as a new rebalance. A retry would suggest a failed listener.
func (c *Consumer) showTrigger(ctx context.Context, gen int) error {
	_, err := do(ctx, c, gen, func() (bool, error) {
		exists, _, err := c.conn.Exists(c.root + c.idsPath())
		return exists, err
	})
	if err != nil {
		return fmt.Errorf("look up the group: %w", err)
	}
	return nil
}

// showAttempt marks the start of an attempt. It must follow the listing of the brokers.
func (c *Consumer) showAttempt(ctx context.Context, gen int) error {
	if _, err := c.get(ctx, gen, c.idsPath()+"/"+c.self); err != nil && !errors.Is(err, zk.ErrNoNode) {
		return fmt.Errorf("read the registration: %w", err)
	}
	return nil
}

// showFinished marks the end of a rebalance. It must follow the claims.
func (c *Consumer) showFinished(ctx context.Context, gen int) error {
	if _, err := c.children(ctx, gen, "/brokers/ids"); err != nil {
		return fmt.Errorf("list brokers: %w", err)
	}
	return nil
}
