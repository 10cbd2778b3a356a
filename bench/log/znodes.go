package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/bench/internal/rounds"
	"github.com/barnabas-mq/barnabas/bench/internal/znodeload"
)

// createZnodes has each client create persistent znodes, one at a time.
func createZnodes(ctx context.Context, b *bench, s *side) (result, error) {
	servers := s.ZooKeeper
	if s.onFollower {
		follower, err := findFollower(servers)
		if err != nil {
			return result{}, err
		}
		servers = []string{follower}
	}
	l, err := znodeload.Open(ctx, servers, s.producers, znodeload.Create, s.size)
	if err != nil {
		return result{}, err
	}
	defer l.Close()
	return s.timed(func() ([]time.Duration, error) { return rounds.ClosedLoop(s.producers, b.length, l.Do) })
}

// commitPartitions is the number of offsets that a group commits in turn.
const commitPartitions = 12

// commitOffsets has each group commit its offsets one at a time, as the high-level consumer does.
func commitOffsets(ctx context.Context, b *bench, s *side) (result, error) {
	l, err := znodeload.OpenCommits(ctx, s.ZooKeeper, s.groups, commitPartitions)
	if err != nil {
		return result{}, err
	}
	defer l.Close()
	return s.timed(func() ([]time.Duration, error) { return rounds.ClosedLoop(s.groups, b.length, l.Do) })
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
