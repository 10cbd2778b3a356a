package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/commit"
	"github.com/barnabas-mq/barnabas/bench/internal/rounds"
	"github.com/barnabas-mq/barnabas/bench/internal/znodeload"
	"github.com/barnabas-mq/barnabas/bench/usage"
)

const (
	znodeBytes  = 100
	commitTopic = "commits"
	maxWarmup   = 40 // rounds beyond -warm after which a JVM that still improves fails the run
)

// result is one round.
type result struct {
	rate          float64
	p50, p99, max time.Duration
	cpu           time.Duration // of all nodes, per operation
}

// warmUp runs the rounds of -warm. A JVM then continues until it is warm by the rule of bench/log.
func warmUp(o options, s system, round func() (rate, cpu float64, err error)) (err error) {
	for range o.warm {
		if _, _, err := round(); err != nil {
			return err
		}
	}
	if s.jvm && o.warm > 0 {
		_, err = rounds.WarmUp(maxWarmup, round)
	}
	return err
}

// load is a set of clients with one operation in flight each.
type load struct {
	clients int
	do      func(client int) error
	clear   func() error // if set, it deletes what a round created
	close   func()
}

func newLoad(ctx context.Context, s system, clients int) (*load, error) {
	switch {
	case s.propose != nil:
		return proposalLoad(ctx, s, clients)
	case s.work == "commits":
		return commitLoad(ctx, s, clients)
	}
	l, err := znodeload.Open(ctx, s.servers, clients, operations[s.work], znodeBytes)
	if err != nil {
		return nil, err
	}
	return &load{clients: clients, do: l.Do, clear: l.Clear, close: l.Close}, nil
}

// measure runs one round.
func (l *load) measure(ctx context.Context, s system, length time.Duration) (result, error) {
	before, err := usage.CPU(s.pids)
	if err != nil {
		return result{}, err
	}
	start := time.Now()
	took, err := rounds.ClosedLoop(l.clients, length, l.do)
	elapsed, n := time.Since(start), len(took)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return result{}, err
	}
	if n == 0 {
		return result{}, errors.New("no operation completed in a round; raise -time")
	}
	after, err := usage.CPU(s.pids)
	if err == nil && l.clear != nil {
		err = l.clear()
	}
	slices.Sort(took)
	return result{
		rate: float64(n) / elapsed.Seconds(), cpu: (after - before) / time.Duration(n),
		p50: took[n/2], p99: took[n*99/100], max: took[n-1],
	}, err
}

// proposalLoad creates znodes through Raft alone.
func proposalLoad(ctx context.Context, s system, clients int) (*load, error) {
	root, data := fmt.Sprint("/bench-", time.Now().UnixNano()), make([]byte, znodeBytes)
	created := make([]int, clients)
	do := func(client int) error {
		created[client]++
		return s.propose(ctx, fmt.Sprintf("%s/%d-%d", root, client, created[client]), data)
	}
	return &load{clients: clients, do: do, close: func() {}}, s.propose(ctx, root, nil)
}

// commitLoad commits offsets, with one group per client.
func commitLoad(ctx context.Context, s system, clients int) (*load, error) {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(s.brokers...))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute) // the connections keep this deadline for all rounds
	defer cancel()
	if _, err := admin.CreateTopic(ctx, 1, 3, nil, commitTopic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return nil, err
	}
	var conns []*commit.Conn
	closeAll := func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}
	for i := range clients {
		c, err := commit.Dial(ctx, admin, "committer-"+strconv.Itoa(i), commitTopic)
		if err != nil {
			closeAll()
			return nil, err
		}
		conns = append(conns, c)
	}
	offsets := make([]int64, clients)
	do := func(client int) error {
		offsets[client]++
		return conns[client].Commit(offsets[client])
	}
	return &load{clients: clients, do: do, close: closeAll}, nil
}
