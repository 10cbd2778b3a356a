//go:build compat

package groups

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	doomedTopic = "t-doomed"

	// outage outlasts a session, whose expiry ZooKeeper rounds up to its tick of 2 s.
	outage = sessionTimeout + 3*time.Second
	// settle follows every step. It fits a rebalance with one retry, plus extraPause.
	settle = 5 * time.Second
)

// run is one schedule on one system.
type run struct {
	t          *testing.T
	dir        string
	cluster    *cluster
	network    *proxy.Network
	recorder   recorder
	members    [allMembers][]livenessMember // by number, one of each library
	background sync.WaitGroup
}

func play(t *testing.T, c *cluster, libraries []library, steps []step, dir string) *trace {
	r := &run{t: t, dir: dir, cluster: c, network: proxy.New(), recorder: recorder{start: time.Now()}}
	t.Cleanup(r.background.Wait)
	t.Cleanup(r.network.Close)
	c.createTopic(mainTopic, mainPartitions)
	c.createTopic(doomedTopic, 2)
	r.startClients(libraries)
	var windows []window
	for i, s := range steps {
		t.Logf("%s step %d: %v", time.Now().Format("15:04:05.000"), i, s)
		from := r.recorder.now()
		r.perform(s)
		time.Sleep(settle)
		windows = append(windows, window{step: s, From: from, To: r.recorder.now(), Written: c.partitions()})
	}
	return r.recorder.snapshot(windows)
}

// startClients returns when the first members of every group share the main topic.
func (r *run) startClients(libraries []library) {
	for _, l := range libraries {
		if l.bystander {
			must(r.t, r.startMember(l, 0).join())
			continue
		}
		for number := range r.members {
			r.members[number] = append(r.members[number], r.startMember(l, number))
		}
	}
	r.background.Go(func() { produce(r.t.Context(), r.cluster.kafka) })
	for _, clientID := range []string{"jvm082", "pykafka", "wvanbergen"} {
		r.background.Go(func() { r.consumeWithoutGroup(clientID) })
	}
	for number := range firstMembers {
		r.perform(step{join, number})
		testtool.Eventually(r.t, time.Minute, func() error {
			for _, l := range libraries {
				if partitions, members := r.recorder.active(l.name, mainTopic); partitions < mainPartitions || members <= number && !l.bystander {
					return fmt.Errorf("%s: %d members read %d partitions", l.name, members, partitions)
				}
			}
			return nil
		})
		time.Sleep(commitEvery)
	}
}

// consumeWithoutGroup is a simple consumer that has the address and client ID of a group's members.
func (r *run) consumeWithoutGroup(clientID string) {
	f := &fetcher{pool: newPool(clientID, r.cluster.kafka), next: map[int32]int64{}, deliver: func(p int32, offset int64) {
		r.recorder.delivered(delivery{stream: stream{"Simple consumer as " + clientID, partition{mainTopic, p}}, Offset: offset})
	}}
	defer f.close()
	for p := range int32(mainPartitions) {
		f.add(p, 0)
	}
	f.run(r.t.Context())
}

func (r *run) perform(s step) {
	each := func(do func(livenessMember) error) {
		for _, m := range r.members[s.Member] {
			if err := do(m); err != nil {
				r.t.Fatalf("%s: %v\n%s", m.Name, err, m.Tail(20))
			}
		}
	}
	signal := func(s syscall.Signal) { each(func(m livenessMember) error { return m.Signal(s) }) }
	switch s.Event {
	case join:
		each(livenessMember.join)
	case leave:
		each(func(m livenessMember) error { return m.input.Close() })
	case kill:
		signal(syscall.SIGKILL)
		time.Sleep(outage)
	case freeze:
		signal(syscall.SIGSTOP)
		time.Sleep(outage)
		signal(syscall.SIGCONT)
	case expire:
		for _, m := range r.members[s.Member] {
			r.network.Isolate(m.Name, "client")
		}
		time.Sleep(outage)
		r.network.Heal()
	case moveLeaders:
		r.cluster.moveLeaders(mainTopic)
	case restartController:
		r.cluster.restart(r.cluster.awaitHealthy().controller)
		r.cluster.awaitHealthy()
	case restartBrokers:
		r.cluster.restartInTurn()
	case createTopics:
		for i := range 4 {
			next := time.After(200 * time.Millisecond)
			r.cluster.createTopic(fmt.Sprint("t-new", i), 1)
			<-next
		}
	case growTopic:
		r.cluster.addPartition(mainTopic, mainPartitions)
	case deleteTopic:
		r.cluster.deleteTopic(doomedTopic)
	}
}
