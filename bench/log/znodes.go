package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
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

// createZnodes has each client create persistent znodes, one at a time. Unless onFollower is set,
// a single client rotates over all servers, so that the result does not depend on which one leads.
func createZnodes(ctx context.Context, b *bench, s *side) (result, error) {
	servers := s.ZooKeeper
	if s.onFollower {
		follower, err := findFollower(servers)
		if err != nil {
			return result{}, err
		}
		servers = []string{follower}
	}
	conns := make([]*zk.Conn, max(s.producers, len(servers)))
	for i := range conns {
		c, err := dialZooKeeper(ctx, servers[i%len(servers)])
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
				c = conns[n/50%len(conns)]
			}
			_, err := c.Create(fmt.Sprintf("%s/%d-%d", root, i, n), data, 0, open)
			return err
		})
	})
}

// findFollower returns the first server that reports itself as a follower.
func findFollower(servers []string) (string, error) {
	for _, addr := range servers {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return "", err
		}
		_, sendErr := io.WriteString(c, "srvr")
		deadlineErr := c.SetDeadline(time.Now().Add(startLimit))
		status, err := io.ReadAll(c)
		if err = errors.Join(sendErr, deadlineErr, err, c.Close()); err != nil {
			return "", err
		}
		if bytes.Contains(status, []byte("Mode: follower")) {
			return addr, nil
		}
	}
	return "", fmt.Errorf("none of %v is a follower", servers)
}
