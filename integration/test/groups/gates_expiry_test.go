package groups

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
)

// This file has the cases of TestGatesAreCounted that delay fetches or expire sessions.

// shortSession is the session timeout of members that simulate a crash.
const shortSession = 6 * time.Second

// gateQuiet is how long to wait to confirm that a session survives. The ghost gate acts when the
// generation completes, 10 s after its publication.
const gateQuiet = 11 * time.Second

// fetcher opens a connection and returns a function that fetches a partition's first record over
// it. The scenario fails unless the record arrives with the correct high watermark.
func (s *scenario) fetcher(client string, partition int32) func() {
	at, _ := s.coordinator()
	conn, err := harness.DialTimeout("tcp", at.Kafka, time.Minute)
	if err != nil {
		s.fatal("%v", err)
	}
	s.t.Cleanup(func() { conn.Close() })
	w := &kafkaConn{Conn: conn, client: client}
	return func() {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 4, -1, 100, 1, 1<<20
		t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		t.Topic, p.Partition, p.PartitionMaxBytes = scenarioTopic, partition, 1<<20
		t.Partitions = append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
		resp, err := w.ask(req)
		if err != nil {
			s.fatal("a fetch by %q: %v", client, err)
		}
		if got := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || len(got.RecordBatches) == 0 || got.HighWatermark != 1 {
			s.fatal("a fetch by %q: %+v", client, got)
		}
	}
}

// expiringPair registers two members in one generation. a owns all partitions and has the given
// session timeout.
func (s *scenario) expiringPair(timeout time.Duration) (a, b *oldConsumer) {
	s.mkdirs()
	a, b = s.expiringConsumer("a", timeout), s.oldConsumer("b", true)
	both := s.async(func() error { b.register(); return nil })
	a.register()
	<-both
	a.claimAll()
	return a, b
}

// claimAll claims all partitions.
func (m *oldConsumer) claimAll() {
	for p := range int32(scenarioPartitions) {
		m.claim(p)
	}
}

// awaitDeleted waits until the znode no longer exists.
func (s *scenario) awaitDeleted(node string) {
	s.until(node+" has gone", func() error {
		_, _, err := s.zk.Get(node)
		if errors.Is(err, rawzk.ErrNoNode) {
			return nil
		}
		return fmt.Errorf("want NONODE, got %w", err)
	})
}

// lists waits until m sees only the given member under /ids.
func (m *oldConsumer) lists(only *oldConsumer) {
	m.s.until(m.name+" sees the new generation", func() error {
		names, _, err := m.conn.Children(m.s.ids(), false)
		if err != nil || len(names) != 1 || names[0] != only.id {
			return fmt.Errorf("the member list is %v, %w", names, err)
		}
		return nil
	})
}

// expireOwner crashes a, and waits until its session has expired and b sees the new generation.
func (s *scenario) expireOwner(a, b *oldConsumer) {
	a.conn.Abandon()
	s.awaitDeleted(a.owner(3))
	b.lists(b)
}

// gateFence fetches over the connection of a member that expired and was replaced.
func gateFence(s *scenario, _ bool) {
	a, b := s.expiringPair(shortSession)
	fetch := s.fetcher(s.group, 3)
	fetch()
	s.expireOwner(a, b)
	b.claim(3)
	b.writeOffset(3, 1)
	s.fetcher(s.group, 3)() // the new owner
	fetch()
	fetch()
}

// gatePause fetches a partition that its owner was asked to release.
func gatePause(s *scenario, _ bool) {
	s.mkdirs()
	a, b := s.oldConsumer("a", true), s.oldConsumer("b", true)
	a.register()
	a.claimAll()
	own, other := s.fetcher(s.group, 2), s.fetcher("other", 2)
	own()
	other()
	b.register()
	own()
	own()
	other()
}

// gateGhost has a member stop retrying after a rejected claim. The gate expires its session to make
// it rejoin.
func gateGhost(s *scenario, off bool) {
	a, b := s.pair()
	for range 2 { // the second attempt reveals its back-off, and is not held
		if err := b.create("claim", b.owner(3), []byte(b.id+"-0")); !errors.Is(err, rawzk.ErrNodeExists) {
			s.fatal("the claim of a partition that is not released: %v", err)
		}
	}
	if off {
		b.wantSessionKept()
		return
	}
	b.awaitExpired(s.ids() + "/" + b.id)
	a.lists(a)
	for p := range int32(scenarioPartitions) {
		a.drop(p)
	}
	a.claimAll()
	again := s.oldConsumer("b", true)
	again.register()
	a.drop(3)
	again.claim(3)
}

// gateUnregisteredOwner deletes a member's registration from another session. The gate expires the
// member's session to free its partitions.
func gateUnregisteredOwner(s *scenario, off bool) {
	s.mkdirs()
	a := s.oldConsumer("a", true)
	a.register()
	a.claimAll()
	if err := s.zk.Delete(s.ids() + "/" + a.id); err != nil {
		s.fatal("the delete of a registration: %v", err)
	}
	if off {
		a.wantSessionKept()
		return
	}
	a.awaitExpired(a.owner(3))
	again := s.oldConsumer("a", true)
	again.register()
	again.claimAll()
}

// awaitExpired waits until the ephemeral znode is deleted and the client sees its session expire.
func (m *oldConsumer) awaitExpired(node string) {
	m.s.awaitDeleted(node)
	m.s.until("the client sees the expiry", func() error {
		if _, _, err := m.conn.Get(node); !errors.Is(err, rawzk.ErrExpired) {
			return fmt.Errorf("want session expiry, got %w", err)
		}
		return nil
	})
}

// wantSessionKept checks that nothing ends the session of a member.
func (m *oldConsumer) wantSessionKept() {
	select {
	case <-time.After(gateQuiet):
	case <-m.s.quit:
		return
	}
	if _, _, err := m.conn.Get(m.s.ids()); err != nil || m.conn.ID() != m.session {
		m.s.fatal("the session %x of %s is %x now, %v", m.session, m.name, m.conn.ID(), err)
	}
}
