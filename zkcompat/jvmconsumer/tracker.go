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
// A rebalance repeats a failed attempt a few times, and then the consumer waits for an event. Its ZooKeeper
// library calls exists on a watched znode before it triggers a rebalance, so an attempt without such a
// call is a retry. docs/dev/design/member-views.md lists each inference, and what follows if it is wrong.
package jvmconsumer

import (
	"bytes"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// MemberView describes a consumer's member view in one version of the metadata. A member view shows the consumer
// only itself and the partitions that the coordinator has assigned to it. Its alternative is the shared view, in
// which all consumers read the same members and topics, as on ZooKeeper.
type MemberView struct {
	Group, Member string
	Generation    id.ZXID  // when the coordinator last published the group's members and topics
	Empty         bool     // it has no partition to read or to release
	Progress      Progress // as stored

	// Incoming returns who holds the partitions that handovers will add.
	Incoming func() Holders
	// LacksOffset reports whether one of those partitions has no committed offset.
	LacksOffset func() bool
	// GroupChangedSince reports whether a member has joined or left, or a topic has grown.
	GroupChangedSince func(id.ZXID) bool
}

// Progress is how far a consumer has come in its latest rebalance. It has the values and meanings of
// state.RebalanceProgress.
type Progress uint8

// The values of Progress.
const (
	Unknown Progress = iota
	Unfinished
	Failing
	Finished
)

// step is the last one that a consumer has reached.
type step uint8

const (
	unobserved step = iota // it registered on an earlier connection
	registered             // it has not begun an attempt since
	began                  // step 1
	readTopics             // step 3, which is the last for a consumer without partitions
	claimed                // step 4
	fetching               // step 5, or the first request of a retry
)

// maxTriggers is the number of rebalances that a consumer can have queued. It merges further ones.
const maxTriggers = 2

// maxOpenings is how often the requests of step 1 occur in one attempt.
const maxOpenings = 2

// Tracker follows one connection. The zero value is ready for use.
//
// The caller reports the connection's requests in order (Exists, Listed, Read, Wrote), and serializes all
// calls. step follows the five steps of the package comment. triggers tells a new rebalance from a retry: an
// event adds one, a new rebalance uses one, and an attempt that finds none is a retry.
type Tracker struct {
	step          step
	listedBrokers bool    // since it last read members or topics
	willRead      bool    // it has registered, been notified or begun an attempt, and has read no topic since
	held          bool    // its read of a topic is waiting
	generation    id.ZXID // the latest that its watch on the member list has seen

	attempted bool // on this connection
	starting  bool // the current or next rebalance is the first, which runs inside createMessageStreams
	triggers  int  // upper bound of the rebalances that are due and have not begun

	attempt  attempt
	fallback fallback
}

// attempt is what the current attempt to rebalance has shown.
type attempt struct {
	openings      int  // occurrences of step 1, since the last event
	inMemberView  bool // it read a member view
	hasPartitions bool // in what it read
	refused       bool // it failed to claim a partition
	// mayBeLast is set if earlier attempts may have failed. A consumer that has given up still lists the
	// brokers to find its offset coordinator, which looks like step 5.
	mayBeLast bool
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
	}
	return other
}

// Exists records an exists request.
func (t *Tracker) Exists(path string) {
	k := kindOf(path)
	followsTopicEvent := k == topic && t.attempted // before the first attempt, it only subscribes
	if k == memberList || followsTopicEvent {
		t.triggers = min(t.triggers+1, maxTriggers)
	}
	// createMessageStreams subscribes between the registration and the first attempt. After an expiry, the
	// consumer does not.
	hasJustRegistered := t.step == registered && !t.attempted
	if k == memberList && hasJustRegistered {
		t.starting = true
	}
}

// Listed records a getChildren request.
func (t *Tracker) Listed(path string) {
	switch kindOf(path) {
	case brokers:
		t.listedBrokers = true
		if t.step == fetching { // a retry would have read its registration by now
			t.fallback.succeeded()
		} else if t.step == claimed && !t.attempt.refused {
			t.step = fetching
		}
	case memberList:
		t.listedBrokers = false
	}
}

// Read records the response to a getData request, and returns what to ask of the coordinator before the
// next one. inMemberView means that a partition map is from a member view, or omits partitions as one does.
func (t *Tracker) Read(path string, data []byte, inMemberView bool) (request Request) {
	switch kindOf(path) {
	case registration:
		if !t.listedBrokers {
			return NoRequest // it reads all members' registrations, which is not step 1
		}
		if t.step != began {
			request = t.beginAttempt()
		}
		t.attempt.openings++
		t.listedBrokers = false
	case topic:
		t.listedBrokers = false
		t.willRead = false
		t.held = false
		if t.step == began {
			t.step = readTopics
			t.attempt.inMemberView = inMemberView
		}
		// An empty partition map ends with "partitions":{}}.
		listsPartitions := len(data) > 0 && !bytes.HasSuffix(data, []byte("{}}"))
		if t.step == readTopics && listsPartitions {
			t.attempt.hasPartitions = true
		}
	}
	return request
}

// beginAttempt decides whether an attempt begins a rebalance or retries one. A retry shows that the previous
// attempt has failed, and beginAttempt returns what to ask of the coordinator if the listener was the cause.
func (t *Tracker) beginAttempt() (request Request) {
	if !t.attempted && !t.starting { // rebalances may be left over from an earlier connection or session
		t.triggers = maxTriggers
	}
	last := t.attempt
	isRetry := t.triggers == 0 || last.refused
	switch {
	case !isRetry:
		if t.attempted {
			t.starting = false // this is at least its second rebalance
		}
		t.triggers--
		t.fallback.beginRebalance()
	case t.reachedListener():
		request = t.fallback.listenerFailed(last.inMemberView, t.starting)
	}
	// A refusal is seen, and a starting consumer that gives up throws. Other failures can go unnoticed.
	failedUnseen := isRetry && !last.refused
	t.attempt = attempt{mayBeLast: failedUnseen && !t.starting}
	t.step = began
	t.willRead = true
	t.attempted = true
	return request
}

// reachedListener reports whether the current attempt may have come as far as the listener's call in step 4.
func (t *Tracker) reachedListener() bool {
	switch {
	case t.attempt.refused:
		return false
	case t.step >= claimed:
		return true
	case !t.attempt.hasPartitions:
		return true // it had nothing to claim
	}
	return !t.attempt.inMemberView // in the shared view, it may get none of the partitions that it reads
}

// Wrote records the result of a create or setData request.
func (t *Tracker) Wrote(path string, ok bool) {
	switch k := kindOf(path); {
	case k == registration && t.attempted: // it handles one more expiry, and rebalances for it
		t.triggers = maxTriggers
	case k == registration && ok:
		t.step = registered
		t.willRead = true
		t.starting = false
	case k == owner && !ok:
		t.attempt.refused = true
	case k == owner && t.step == unobserved: // it has reconnected in the middle of an attempt
		t.step = claimed
		t.attempt.mayBeLast = true
	case k == owner && t.step == readTopics:
		t.step = claimed
	}
}

// Progress returns how far the consumer has come. If this connection has not shown that, observed is
// false and the stored value stands.
func (t *Tracker) Progress() (p Progress, observed bool) {
	switch {
	case t.step < began:
		return Unknown, false
	case t.step == fetching && !t.attempt.mayBeLast:
		return Finished, true
	case t.step == fetching, t.starting:
		return Unknown, true
	case t.step == began && t.attempt.openings > maxOpenings:
		return Failing, true
	}
	return Unfinished, true
}

// Watching records that the consumer watches the member list of a generation.
func (t *Tracker) Watching(generation id.ZXID) { t.generation = generation }

// Notify reports whether a publication fires the consumer's watch on the member list. due means that the
// coordinator has asked it to rebalance.
//
// It also records the generation. If it returns true, the Tracker expects the consumer to read its member view
// again, so the caller must send the event.
func (t *Tracker) Notify(v MemberView, due bool) bool {
	since := t.generation
	t.generation = v.Generation
	isNewGeneration := v.Generation > since
	groupChanged := func() bool { return isNewGeneration && v.GroupChangedSince(since) }
	if t.fallback.useless && groupChanged() {
		t.fallback = fallback{}
	}

	// A consumer that may have given up gets an event whenever it would on ZooKeeper.
	mayHaveGivenUp := t.mayHaveGivenUp(v)
	switch {
	case due && !t.willRead:
		// It has already read the member view that has now changed.
	case mayHaveGivenUp && due && isNewGeneration:
		// Its target has changed, and the read that it seems about to make may never come.
	case mayHaveGivenUp && !v.Empty && groupChanged():
		// Its member view is the same, but its partitions may be unread.
	default:
		return false
	}
	// A consumer that fetches has no rebalance queued. Surplus triggers, as from subscribing to a new topic,
	// would hide a failure and delay the trial of the shared view. If it has just begun a queued rebalance
	// instead, that counts as the one failure that is tolerated.
	isAtRest := t.step == fetching && !t.willRead
	if isAtRest && !t.starting {
		t.triggers = max(t.triggers-1, 0)
	}
	t.willRead = true
	t.attempt.openings = 0
	return true
}

// mayHaveGivenUp reports whether the consumer may have used up its attempts, and be waiting for an event.
func (t *Tracker) mayHaveGivenUp(v MemberView) bool {
	progress, observed := t.Progress()
	if !observed {
		progress = v.Progress
	}
	switch {
	case progress == Finished:
		return false
	case t.step == registered:
		return false // its first attempt is still to come
	case t.held:
		return false // it is waiting for its member view
	}
	return !t.starting // if its first rebalance fails, the application gets an exception instead of its streams
}

// IsMemberList reports whether path is a group's ids directory.
func IsMemberList(path string) bool { return kindOf(path) == memberList }

// IsTopic reports whether path is the znode with a topic's partition map.
func IsTopic(path string) bool { return kindOf(path) == topic }
