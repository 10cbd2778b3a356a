// Package throttle limits the rate of partition reassignments with Kafka's replication quotas (KIP-73):
// each broker gets a rate, and each topic lists the replicas that send and receive a move. A Throttle
// undoes only its own changes and those of an earlier attempt at the same moves. It is not safe for
// concurrent use.
package throttle

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Throttle is the throttle of one command. The caller uses Prepare and SetRates, then List and Unlist around
// each batch of moves, and finally RestoreLists and RestoreRates.
//
// A list is a topic's leader.replication.throttled.replicas or follower.replication.throttled.replicas, and
// an item is one partition:broker pair in it. Other commands may share a list, so items are appended and
// subtracted. before holds the settings that Prepare found, without those that TakeOver has put in earlier.
type Throttle struct {
	cl              *kgo.Client
	rate            string // bytes per second
	brokers, topics []string
	before, earlier Settings

	// added holds every list item that a request may have added, even one that failed.
	added map[Key][]string
}

// Prepare reads the present settings, and checks that the user may change them. It changes nothing.
func Prepare(ctx context.Context, cl *kgo.Client, bytesPerSecond int64, topics []string) (*Throttle, error) {
	brokers, err := liveBrokers(ctx, cl)
	if err != nil {
		return nil, err
	}
	t := &Throttle{cl: cl, rate: strconv.FormatInt(bytesPerSecond, 10), brokers: brokers, topics: topics,
		before: Settings{}, added: map[Key][]string{}}
	if err := cmp.Or(t.before.read(ctx, cl, brokerKind, brokers), t.before.read(ctx, cl, topicKind, topics)); err != nil {
		return nil, err
	}
	// These changes are only validated, to test the permissions on the brokers and on each topic.
	trial := t.rateChanges()
	for _, key := range keys(topicKind, topics) {
		trial = append(trial, change{key, kmsg.IncrementalAlterConfigOpSet, t.before[key]})
	}
	return t, alter(ctx, cl, trial, true)
}

// TakeOver makes t the owner of the throttle that an earlier move of the selected partitions has left among the
// found settings, so that t removes it instead of restoring it. It returns the other settings, and changes
// nothing on the brokers. It must precede SetRates.
func (t *Throttle) TakeOver(found Settings, selected kadm.TopicsSet) (others Settings) {
	t.earlier = found.earlierAttempt(selected, t.brokers)
	for key, value := range t.earlier {
		if key.Kind != topicKind {
			continue
		}
		t.added[key] = setting.ListItems(value)
		if !slices.Contains(t.topics, key.Resource) {
			t.topics = append(t.topics, key.Resource)
		}
		t.before[key] = found[key]
	}
	t.before = t.before.without(t.earlier)
	return found.without(t.earlier)
}

// TakenOver returns the settings of an earlier attempt that TakeOver has found.
func (t *Throttle) TakenOver() Settings { return t.earlier }

// Replaced returns the brokers' rates that SetRates overwrites.
func (t *Throttle) Replaced() Settings {
	rates := maps.Clone(t.before)
	maps.DeleteFunc(rates, func(key Key, value string) bool { return key.Kind != brokerKind || value == t.rate })
	return rates
}

// SetRates sets the rate on each live broker. It limits nothing until replicas are listed.
func (t *Throttle) SetRates(ctx context.Context) error {
	return alter(ctx, t.cl, t.rateChanges(), false)
}

func (t *Throttle) rateChanges() (all []change) {
	for _, key := range keys(brokerKind, t.brokers) {
		all = append(all, change{key, kmsg.IncrementalAlterConfigOpSet, t.rate})
	}
	return all
}

// List adds the sources and destinations of the moves to their topics' lists. A nil Throttle does nothing.
func (t *Throttle) List(ctx context.Context, moves []balance.Move) error {
	if t == nil {
		return nil
	}
	items := t.items(moves)
	for key, some := range items {
		t.added[key] = append(t.added[key], some...)
	}
	return t.alterLists(ctx, kmsg.IncrementalAlterConfigOpAppend, items)
}

// Unlist undoes List for moves that have ended, which keeps the lists short.
func (t *Throttle) Unlist(ctx context.Context, moves []balance.Move) error {
	if t == nil {
		return nil
	}
	return t.alterLists(ctx, kmsg.IncrementalAlterConfigOpSubtract, t.items(moves))
}

// items returns the partition:broker pairs of the moves that the lists did not cover before, and their marks.
// Every present replica is a source, because leadership may change.
func (t *Throttle) items(moves []balance.Move) map[Key][]string {
	all := map[Key][]string{}
	for _, m := range moves {
		if len(m.Copied()) == 0 {
			continue
		}
		if t.mayMark(m) {
			key := Key{topicKind, m.Topic, followerList}
			all[key] = append(all[key], t.markOf(m.Number))
		}
		for list, brokers := range map[string][]int32{leaderList: m.Replicas, followerList: m.Copied()} {
			key := Key{topicKind, m.Topic, list}
			before := setting.ListItems(t.before[key])
			for _, b := range brokers {
				item := fmt.Sprintf("%d:%d", m.Number, b)
				if !slices.Contains(before, item) && !slices.Contains(before, everyReplica) {
					all[key] = append(all[key], item)
				}
			}
		}
	}
	return all
}

// mayMark reports whether the items of a move's partition will all be t's own, and the follower list takes one more.
func (t *Throttle) mayMark(m balance.Move) bool {
	leaders, followers := t.before[Key{topicKind, m.Topic, leaderList}], t.before[Key{topicKind, m.Topic, followerList}]
	isOfPartition := func(item string) bool { return strings.HasPrefix(item, fmt.Sprint(m.Number, ":")) }
	wasListed := slices.ContainsFunc(slices.Concat(setting.ListItems(leaders), setting.ListItems(followers)), isOfPartition)
	return !wasListed && !slices.Contains(setting.ListItems(followers), everyReplica)
}

func (t *Throttle) markOf(partition int32) string {
	if slices.ContainsFunc(keys(brokerKind, t.brokers), func(key Key) bool { return t.before[key] == t.rate }) {
		return fmt.Sprintf("%d:%d", partition, listsOnlyID)
	}
	return mark(partition, t.rate)
}

// itemsPerOperation is the most that a broker appends or subtracts at once.
const itemsPerOperation = 1000

func (t *Throttle) alterLists(ctx context.Context, op kmsg.IncrementalAlterConfigOp, items map[Key][]string) error {
	var requests [][]change // a request may name a key only once
	for key, all := range items {
		for i, some := range slices.Collect(slices.Chunk(all, itemsPerOperation)) {
			if i == len(requests) {
				requests = append(requests, nil)
			}
			requests[i] = append(requests[i], change{key, op, strings.Join(some, ",")})
		}
	}
	for _, changes := range requests {
		if err := alter(ctx, t.cl, changes, false); err != nil {
			return err
		}
	}
	return nil
}

// RestoreLists removes the items that List has added, and the keys that only they needed.
func (t *Throttle) RestoreLists(ctx context.Context) error {
	if err := t.alterLists(ctx, kmsg.IncrementalAlterConfigOpSubtract, t.added); err != nil {
		return err
	}
	now := Settings{}
	if err := now.read(ctx, t.cl, topicKind, t.topics); err != nil {
		return err
	}
	unused := Settings{}
	for key, added := range t.added {
		_, wasSet := t.before[key]
		// The broker that responded may not have applied the subtraction yet.
		foreign := slices.ContainsFunc(setting.ListItems(now[key]), func(item string) bool { return !slices.Contains(added, item) })
		if !wasSet && !foreign {
			unused[key] = ""
		}
	}
	return Remove(ctx, t.cl, unused)
}

// RestoreRates undoes SetRates, except where somebody has set another rate since.
func (t *Throttle) RestoreRates(ctx context.Context) error {
	now := Settings{}
	reading, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	_ = now.read(reading, t.cl, brokerKind, t.brokers) // a broker that does not respond counts as unchanged
	var changes []change
	for _, key := range keys(brokerKind, t.brokers) {
		before, wasSet := t.before[key]
		switch rate, isSet := now[key]; {
		// Somebody else's rate stays.
		case isSet && rate != t.rate && rate != before && rate != t.earlier[key]:
		case wasSet:
			changes = append(changes, change{key, kmsg.IncrementalAlterConfigOpSet, before})
		default:
			changes = append(changes, change{Key: key, op: kmsg.IncrementalAlterConfigOpDelete})
		}
	}
	return alter(ctx, t.cl, changes, false)
}

// ListsReplicasOf reports whether a list of the topic names single replicas.
func (s Settings) ListsReplicasOf(topic string) bool {
	return slices.ContainsFunc(keys(topicKind, []string{topic}), func(key Key) bool { return strings.Contains(s[key], ":") })
}
