// Package jvmconsumer follows the rebalances of Kafka's ZooKeeper-based JVM consumer
// (ZookeeperConsumerConnector) by the requests on its connection. The package is deterministic: it does
// no I/O and reads no clock.
//
// Owner znodes do not show whether a consumer reads: one whose rebalance listener throws keeps them with
// its fetchers stopped. Its requests do. In all versions, an attempt to rebalance is:
//
//  1. List the brokers, and read its own registration.
//  2. Stop the fetchers, call the listener, and delete its owner znodes.
//  3. Read the partition maps of its topics. 0.8.1 does this before step 2.
//  4. Create the owner znodes, and call the listener.
//  5. Start the fetchers, which list the brokers.
//
// A failed attempt is repeated a few times, and then the consumer waits for an event. Its ZooKeeper
// library calls exists on a watched znode before it triggers a rebalance, so an attempt without such a
// call is a retry.
package jvmconsumer

import (
	"bytes"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// Limits of a held read. When one ends, the member reads its view as it is, and gets an event later.
const (
	// IdleHold applies while the view has no partition, so that the wait leaves none unread. It covers
	// MirrorMaker's listener, which takes 10 s.
	IdleHold = 13 * time.Second
	// BusyHold applies from then on.
	BusyHold = 1500 * time.Millisecond
)

// View describes a consumer's member view in one version of the metadata.
type View struct {
	Group, Member string
	Generation    id.ZXID // when the group's generation was published
	Empty         bool    // it has no partition to read or to release

	// Incoming reports whether a handover among ZooKeeper-based members will add a partition.
	Incoming func() bool
	// GroupChangedSince reports whether a member has joined or left, or a topic has grown.
	GroupChangedSince func(id.ZXID) bool
}

// step is the last one that a consumer has reached.
type step uint8

const (
	unknown  step = iota // it registered on an earlier connection
	resting              // it has started its fetchers, or has not begun an attempt
	began                // step 1
	readView             // step 3, which is the last for a consumer without partitions
	claimed              // step 4
)

// maxTriggers is the number of rebalances that a consumer can have queued. It merges further ones.
const maxTriggers = 2

// Tracker follows one connection. The zero value is ready for use.
type Tracker struct {
	step          step
	listedBrokers bool    // since it last read members or topics
	willRead      bool    // it has registered, been notified or begun an attempt, and has read no topic since
	held          bool    // its read of a topic is waiting
	generation    id.ZXID // the latest that its watch on the member list has seen

	registered bool // on this connection
	starting   bool // createMessageStreams has begun the current rebalance
	attempts   int  // not counting repetitions of steps 1 and 2
	triggers   int  // upper bound of the rebalances that are due and have not begun
	missedMap  bool // the attempt read a partition map without partitions
	refused    bool // the attempt failed to claim a partition
}

// kind is a class of znodes.
type kind uint8

const (
	other kind = iota
	brokers
	topic
	memberList
	registration
	owner
	offset
)

func kindOf(path string) kind {
	if name, ok := strings.CutPrefix(path, "/brokers/topics/"); ok && !strings.Contains(name, "/") {
		return topic
	}
	if path == "/brokers/ids" {
		return brokers
	}
	rest, ok := strings.CutPrefix(path, "/consumers/")
	if !ok {
		return other
	}
	_, rest, _ = strings.Cut(rest, "/")
	dir, _, _ := strings.Cut(rest, "/")
	switch depth := strings.Count(rest, "/"); {
	case dir == "ids" && depth == 0:
		return memberList
	case dir == "ids" && depth == 1:
		return registration
	case dir == "owners" && depth == 2:
		return owner
	case dir == "offsets" && depth == 2:
		return offset
	}
	return other
}

// Exists records an exists request.
func (t *Tracker) Exists(path string) {
	if k := kindOf(path); k == memberList || k == topic && t.attempts > 0 { // before that, it only subscribes
		t.triggers = min(t.triggers+1, maxTriggers)
	}
}

// Listed records a getChildren request.
func (t *Tracker) Listed(path string) {
	switch kindOf(path) {
	case brokers:
		t.listedBrokers = true
		if t.step == claimed || t.step == unknown {
			t.step = resting
		}
	case memberList:
		t.listedBrokers = false
	}
}

// Read records the response to a getData request. It reports whether the consumer begins to repeat an
// attempt that may have failed because of its view. A listener gets the assignment of all members that
// the consumer sees, and may expect topics or partitions there that the view hides.
func (t *Tracker) Read(path string, data []byte) (viewFailed bool) {
	switch kindOf(path) {
	case registration:
		if t.listedBrokers && t.step != began {
			viewFailed = t.beginAttempt()
		}
		t.listedBrokers = false
	case topic:
		t.listedBrokers, t.willRead, t.held = false, false, false
		t.missedMap = t.missedMap || bytes.HasSuffix(data, []byte("{}}"))
		if t.step == began {
			t.step = readView
		}
	}
	return viewFailed
}

func (t *Tracker) beginAttempt() (viewFailed bool) {
	retry := t.attempts > 0 && t.triggers == 0
	neverSucceeded := t.registered && t.attempts == 1
	viewFailed = retry && !t.refused && (t.missedMap || neverSucceeded)
	if !retry {
		t.starting = t.registered && t.attempts == 0 && t.triggers > 0 // after an expiry it does not subscribe first
	}
	t.step, t.willRead, t.missedMap, t.refused = began, true, false, false
	t.attempts, t.triggers = t.attempts+1, max(t.triggers-1, 0)
	return viewFailed
}

// Wrote records the result of a create or setData request.
func (t *Tracker) Wrote(path string, ok bool) {
	switch k := kindOf(path); {
	case k == registration && ok:
		t.step, t.registered, t.willRead = resting, true, true
	case k == owner && !ok:
		t.refused = true
	case k == owner && t.step == readView:
		t.step = claimed
	case k == offset && t.step == unknown: // it commits only offsets that have advanced
		t.step = resting
	}
}

// Hold reports whether a getData request is the first read of the view in a rebalance. Such a read should
// wait for View.Incoming, so that one rebalance suffices. The hold ends with Read.
func (t *Tracker) Hold(path string) bool {
	t.held = t.willRead && kindOf(path) == topic
	return t.held
}

// Watching records that the consumer watches the member list of a generation.
func (t *Tracker) Watching(generation id.ZXID) { t.generation = generation }

// Notify reports whether a publication fires the consumer's watch on the member list. due means that the
// coordinator has asked it to rebalance.
//
// A consumer that has yet to read its view needs no event. One that has not finished its rebalance may
// have given up, and so gets an event whenever it would on ZooKeeper. That is pointless in its first
// rebalance: if that fails, the application gets an exception instead of its streams.
func (t *Tracker) Notify(v View, due bool) bool {
	since := t.generation
	t.generation = v.Generation
	mayHaveGivenUp := t.step != resting && !t.held && !t.starting
	anotherChance := mayHaveGivenUp && v.Generation > since && (due || !v.Empty && v.GroupChangedSince(since))
	fire := anotherChance || due && !t.willRead
	t.willRead = t.willRead || fire
	return fire
}

// IsMemberList reports whether path is a group's ids directory.
func IsMemberList(path string) bool { return kindOf(path) == memberList }

// IsTopic reports whether path is the znode with a topic's partition map.
func IsTopic(path string) bool { return kindOf(path) == topic }
