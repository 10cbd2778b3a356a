package throttle

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/setting"
)

// Settings do not record who made them. The throttle of an earlier attempt is recognized by its form, which
// needs both of these:
//
//   - A partition has items in both lists, and they differ, because they are the sources and the destinations
//     of a move. A permanent throttle lists "*", or the same replicas on both sides.
//   - Most live brokers have one and the same rate for both directions.

// earlierAttempt returns the part of s that a throttled move of the selected partitions has left behind.
func (s Settings) earlierAttempt(selected kadm.TopicsSet, brokers []string) Settings {
	lists, rates := s.itemsOfMoves(selected), s.commonRate(brokers)
	if len(lists) == 0 || len(rates) == 0 {
		return nil
	}
	maps.Copy(lists, rates)
	return lists
}

// itemsOfMoves returns the lists of the selected topics, reduced to the sources and destinations of moves.
func (s Settings) itemsOfMoves(selected kadm.TopicsSet) Settings {
	lists := Settings{}
	for topic := range selected {
		leaders, followers := Key{topicKind, topic, leaderList}, Key{topicKind, topic, followerList}
		sources, destinations := itemsByPartition(s[leaders]), itemsByPartition(s[followers])
		var sourceItems, destinationItems []string
		for _, partition := range slices.Sorted(maps.Keys(destinations)) {
			from, to := sources[partition], destinations[partition]
			isMove := len(from) > 0 && !slices.Equal(from, to)
			if isMove && selected.Lookup(topic, partition) {
				sourceItems, destinationItems = append(sourceItems, from...), append(destinationItems, to...)
			}
		}
		if len(destinationItems) > 0 {
			lists[leaders], lists[followers] = strings.Join(sourceItems, ","), strings.Join(destinationItems, ",")
		}
	}
	return lists
}

// itemsByPartition groups and sorts the partition:broker pairs of a list. The list "*" has none.
func itemsByPartition(list string) map[int32][]string {
	items := map[int32][]string{}
	for _, item := range slices.Sorted(slices.Values(setting.ListItems(list))) {
		text, _, _ := strings.Cut(item, ":")
		if partition, err := strconv.ParseInt(text, 10, 32); err == nil {
			items[int32(partition)] = append(items[int32(partition)], item)
		}
	}
	return items
}

// commonRate returns the settings that have the rate which most brokers have for both directions, if there is one.
func (s Settings) commonRate(brokers []string) Settings {
	holders := map[string]int{} // by rate
	for _, broker := range brokers {
		both := keys(brokerKind, []string{broker})
		if rate := s[both[0]]; rate != "" && rate == s[both[1]] {
			holders[rate]++
		}
	}
	rates := Settings{}
	for _, key := range keys(brokerKind, brokers) {
		if 2*holders[s[key]] > len(brokers) {
			rates[key] = s[key]
		}
	}
	return rates
}

// without returns s without the rates and the list items of part.
func (s Settings) without(part Settings) Settings {
	rest := maps.Clone(s)
	for key, value := range part {
		removed := map[string]bool{} // a rate counts as a list of one item
		for _, item := range setting.ListItems(value) {
			removed[item] = true
		}
		items := slices.DeleteFunc(setting.ListItems(s[key]), func(item string) bool { return removed[item] })
		rest[key] = strings.Join(items, ",")
		if len(items) == 0 {
			delete(rest, key)
		}
	}
	return rest
}
