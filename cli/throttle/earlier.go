package throttle

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Settings do not record who made them, so a command marks its own. It adds one more item to the follower list of
// each partition that the lists did not cover. The broker ID in that mark is no real one, so it throttles nothing,
// and it is derived from the command's rate. All items of a marked partition are therefore a command's, and so is
// a broker's rate that matches a mark.
const (
	firstMarkID = 2_147_000_000
	markIDs     = 99_991 // a prime, so that round rates have different marks
	// listsOnlyID matches no rate. A command uses it if a broker already has its rate, which is then the operator's.
	listsOnlyID = firstMarkID + markIDs
)

// mark returns the item that marks a partition as throttled at a rate, or "" if the rate is no number.
func mark(partition int32, rate string) string {
	n, err := strconv.ParseUint(rate, 10, 64)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", partition, firstMarkID+n%markIDs)
}

func isMark(item string) bool {
	_, text, _ := strings.Cut(item, ":")
	broker, _ := strconv.Atoi(text) // 0 if it is no number
	return broker >= firstMarkID && broker <= listsOnlyID
}

// earlierAttempt returns the part of s that a throttled move of the selected partitions has left behind.
func (s Settings) earlierAttempt(selected kadm.TopicsSet, brokers []string) Settings {
	earlier := Settings{}
	for topic := range selected {
		leaders, followers := Key{topicKind, topic, leaderList}, Key{topicKind, topic, followerList}
		sources, destinations := itemsByPartition(s[leaders]), itemsByPartition(s[followers])
		var sourceItems, destinationItems []string
		for _, partition := range slices.Sorted(maps.Keys(destinations)) {
			to := destinations[partition]
			if !selected.Lookup(topic, partition) || !slices.ContainsFunc(to, isMark) {
				continue
			}
			sourceItems, destinationItems = append(sourceItems, sources[partition]...), append(destinationItems, to...)
			for _, key := range keys(brokerKind, brokers) {
				if slices.Contains(to, mark(partition, s[key])) {
					earlier[key] = s[key]
				}
			}
		}
		earlier[leaders], earlier[followers] = strings.Join(sourceItems, ","), strings.Join(destinationItems, ",")
	}
	maps.DeleteFunc(earlier, func(_ Key, value string) bool { return value == "" })
	return earlier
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
