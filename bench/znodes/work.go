package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/bench/internal/znodeload"
	"github.com/barnabas-mq/barnabas/bench/usage"
)

// operations are the znode workloads by name.
var operations = map[string]znodeload.Operation{"creates": znodeload.Create, "reads": znodeload.Read, "multis": znodeload.Multi}

// supporting returns the systems that support a workload, configured to run it.
func supporting(all []system, work string) (can []system) {
	for _, s := range all {
		s.work = work
		if work == "creates" || work == "commits" && s.brokers != nil || work != "commits" && s.servers != nil {
			can = append(can, s)
		}
	}
	return can
}

// watchesEach is how many nodes a session watches. One of them is written.
const watchesEach = 5

// events measures the time from a write until the last watcher is notified. Systems run one after
// the other, because the sessions of two would need too many file descriptors.
func events(ctx context.Context, o options, all []system) error {
	fmt.Printf("%-22s %8s %12s %10s  %s\n", "system", "watchers", "one event", "memory", "rounds")
	for _, s := range all {
		if err := eventsAt(ctx, o, s); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func eventsAt(ctx context.Context, o options, s system) error {
	var watchers []*zk.Conn
	defer func() {
		var closing sync.WaitGroup
		for _, c := range watchers {
			closing.Go(c.Close)
		}
		closing.Wait()
	}()
	for i := range o.watchers {
		c, err := znodeload.Dial(ctx, s.servers[i%len(s.servers)])
		if err != nil {
			return err
		}
		watchers = append(watchers, c)
		for w := range watchesEach - 1 {
			if _, _, _, err := c.ExistsW(fmt.Sprint("/quiet-", i, "-", w)); err != nil {
				return err
			}
		}
	}
	if err := warmUp(o, s, func() (rate, cpu float64, err error) {
		took, err := notifyAll(watchers)
		return 1 / took.Seconds(), 0, cmp.Or(ctx.Err(), err)
	}); err != nil {
		return err
	}
	var times []time.Duration
	for range o.rounds {
		took, err := notifyAll(watchers)
		if err != nil {
			return err
		}
		times = append(times, rounded(took))
	}
	memory, err := usage.Resident(s.pids)
	fmt.Printf("%-22s %8d %12v %7d MB  %v\n", s.name, o.watchers, slices.Sorted(slices.Values(times))[len(times)/2], memory/1e6, times)
	return err
}

func notifyAll(watchers []*zk.Conn) (time.Duration, error) {
	path := fmt.Sprint("/event-", time.Now().UnixNano())
	var armed []<-chan zk.Event
	for _, c := range watchers {
		_, _, event, err := c.ExistsW(path)
		if err != nil {
			return 0, err
		}
		armed = append(armed, event)
	}
	began := time.Now()
	if _, err := watchers[0].Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		return 0, err
	}
	for _, event := range armed {
		if e := <-event; e.Type != zk.EventNodeCreated {
			return 0, fmt.Errorf("a watcher of %s got %+v", path, e)
		}
	}
	return time.Since(began), nil
}
