package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
	"github.com/barnabas-mq/barnabas/bench/rig/znodeload"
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
	return s.timed(func() ([]time.Duration, error) { return measure.ClosedLoop(s.producers, b.length, l.Do) })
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
	return s.timed(func() ([]time.Duration, error) { return measure.ClosedLoop(s.groups, b.length, l.Do) })
}

// commitPause is the mean pause, which stands for auto.commit.interval.ms. It is long enough for the servers to fall idle.
const commitPause = 50 * time.Millisecond

// commitInBursts has each group commit all its offsets in a row and then pause, as the high-level consumer's
// automatic commits do. It counts single commits.
func commitInBursts(ctx context.Context, b *bench, s *side) (result, error) {
	l, err := znodeload.OpenCommits(ctx, s.ZooKeeper, s.groups, commitPartitions)
	if err != nil {
		return result{}, err
	}
	defer l.Close()
	return b.repeat(s, s.groups, func(group int) (int, error) {
		for done := range commitPartitions {
			err := l.Do(group)
			if err != nil {
				return done, err
			}
		}
		// The random part keeps the groups from committing in step.
		time.Sleep(commitPause/2 + rand.N(commitPause))
		return commitPartitions, nil
	})
}

// withZnodes makes a step of a function that needs the workload's sessions and their parent znode.
func withZnodes(op znodeload.Operation, f func(context.Context, *bench, *side, *znodeload.Load) (result, error)) step {
	return func(ctx context.Context, b *bench, s *side) (result, error) {
		l, err := znodeload.Open(ctx, s.ZooKeeper, s.producers, op, s.size)
		if err != nil {
			return result{}, err
		}
		defer l.Close()
		return f(ctx, b, s, l)
	}
}

// repeatOnZnodes has each session repeat a request, and then deletes what they have created.
func repeatOnZnodes(op znodeload.Operation, do func(l *znodeload.Load, client int) error) step {
	return withZnodes(op, func(_ context.Context, b *bench, s *side, l *znodeload.Load) (result, error) {
		r, err := b.repeat(s, s.producers, func(client int) (int, error) { return 1, do(l, client) })
		return r, errors.Join(err, l.Clear())
	})
}

// The znode that listChildren reads.
const (
	crowdedZnode = "/bench-crowded"
	crowd        = 5000
)

var (
	readZnode     = repeatOnZnodes(znodeload.Read, (*znodeload.Load).Do)
	setZnode      = repeatOnZnodes(znodeload.Read, (*znodeload.Load).Set)
	createInMulti = repeatOnZnodes(znodeload.Multi, (*znodeload.Load).Do)
	listChildren  = repeatOnZnodes(znodeload.Read, func(l *znodeload.Load, client int) error { return l.List(client, crowdedZnode, crowd) })
)

var createChildren = withZnodes(znodeload.Read, func(_ context.Context, _ *bench, _ *side, l *znodeload.Load) (result, error) {
	return result{}, l.Populate(crowdedZnode, crowd)
})

// notifyWatchers counts watch events.
var notifyWatchers = withZnodes(znodeload.Read, func(ctx context.Context, b *bench, s *side, l *znodeload.Load) (result, error) {
	return b.repeat(s, 1, func(int) (int, error) { return s.producers, l.Notify(ctx) })
})

// openSessions has one client for each server, and counts their short sessions.
var openSessions = withZnodes(znodeload.Read, func(ctx context.Context, b *bench, s *side, l *znodeload.Load) (result, error) {
	return b.repeat(s, nodes, func(client int) (int, error) { return 1, l.Visit(ctx, s.ZooKeeper[client]) })
})

// monitor repeats mntr at the first server.
func monitor(_ context.Context, b *bench, s *side) (result, error) {
	return b.repeat(s, 1, func(int) (int, error) {
		text, err := fourLetterWord(s.ZooKeeper[0], "mntr")
		if err == nil && !bytes.Contains(text, []byte("zk_open_file_descriptor_count")) {
			err = fmt.Errorf("mntr returned %q", text)
		}
		return 1, err
	})
}

// findFollower returns the first server that reports itself as a follower.
func findFollower(servers []string) (string, error) {
	for _, addr := range servers {
		status, err := fourLetterWord(addr, "srvr")
		if err != nil {
			return "", err
		}
		if bytes.Contains(status, []byte("Mode: follower")) {
			return addr, nil
		}
	}
	return "", fmt.Errorf("none of %v is a follower", servers)
}

func fourLetterWord(addr, word string) ([]byte, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	_, sendErr := io.WriteString(c, word)
	deadlineErr := c.SetDeadline(time.Now().Add(startLimit))
	text, err := io.ReadAll(c)
	return text, errors.Join(sendErr, deadlineErr, err, c.Close())
}
