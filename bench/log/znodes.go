package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/go-zookeeper/zk"
)

// dialZooKeeper returns a connection that has a session.
func dialZooKeeper(ctx context.Context, addr string) (*zk.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	c, events, err := zk.Connect([]string{addr}, 20*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)), zk.WithMaxConnBufferSize(4096))
	for err == nil && c.State() != zk.StateHasSession {
		select {
		case <-events:
		case <-ctx.Done():
			c.Close()
			return nil, fmt.Errorf("no ZooKeeper session at %s: %w", addr, ctx.Err())
		}
	}
	return c, err
}

// createZnodes has each client create persistent znodes, one at a time. A single client alternates between sessions on all servers,
// so that the result does not depend on which of them leads.
func createZnodes(ctx context.Context, b *bench, s *side) (result, error) {
	conns := make([]*zk.Conn, max(s.producers, nodes))
	for i := range conns {
		c, err := dialZooKeeper(ctx, s.ZooKeeper[i%nodes])
		if err != nil {
			return result{}, err
		}
		defer c.Close()
		conns[i] = c
	}
	root, data, open := "/"+uniqueName(), randomBytes(s.size), zk.WorldACL(zk.PermAll)
	if _, err := conns[0].Create(root, nil, 0, open); err != nil {
		return result{}, err
	}
	for _, c := range conns {
		if _, err := c.Sync(root); err != nil {
			return result{}, err
		}
	}
	return s.timed(func() ([]time.Duration, error) {
		return closedLoop(s.producers, b.length, func(i, n int) error {
			c := conns[i]
			if s.producers == 1 {
				c = conns[n/50%nodes]
			}
			_, err := c.Create(fmt.Sprintf("%s/%d-%d", root, i, n), data, 0, open)
			return err
		})
	})
}
