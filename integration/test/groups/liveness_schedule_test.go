package groups

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// event is a kind of step. Its value is its name in reports.
type event string

const (
	join              event = "Member joins"
	leave             event = "Member leaves"
	kill              event = "Member is killed"
	freeze            event = "Member freezes"
	expire            event = "Session expires"
	moveLeaders       event = "Leaders move"
	restartController event = "Controller restarts"
	createTopics      event = "Topics are created"
	growTopic         event = "Topic grows"
	deleteTopic       event = "Topic is deleted"
	restartBrokers    event = "Brokers restart in turn"

	// These happen only to generated applications.
	firstRecords  event = "First records arrive"
	recreateTopic event = "Topic is created again"
	listenersFail event = "Member joins after an outage of the listeners"
	joinTogether  event = "Two members join at once"
	modernJoin    event = "Two KafkaConsumers join"
	modernLeave   event = "KafkaConsumer leaves"
)

var events = []event{join, leave, kill, freeze, expire, moveLeaders, restartController, createTopics, growTopic, deleteTopic, restartBrokers}

// Each group starts with the members 0 and 1. The others join later.
const firstMembers, allMembers = 2, 4

// step is one event. An event that concerns a member happens to that member of every group.
type step struct {
	Event  event
	Member int
}

// drawSchedule returns every event in a random order. A member fails only while another can take over.
// The rolling restart comes last, because it leaves the two systems with different leaders.
func drawSchedule(seed uint64) (steps []step) {
	random := rand.New(rand.NewPCG(seed, 0))
	pending := append(slices.Clone(events[:len(events)-1]), join)
	live, next := []int{0, 1}, firstMembers
	for len(pending) > 0 {
		i := random.IntN(len(pending))
		s := step{Event: pending[i]}
		switch s.Event {
		case join:
			s.Member, live = next, append(live, next)
			next++
		case leave, kill, freeze, expire:
			if len(live) < 2 {
				continue
			}
			victim := random.IntN(len(live))
			s.Member = live[victim]
			if s.Event == leave || s.Event == kill {
				live = slices.Delete(live, victim, victim+1)
			}
		}
		steps, pending = append(steps, s), slices.Delete(pending, i, i+1)
	}
	return append(steps, step{Event: restartBrokers})
}

func TestSchedulesAreRepeatableAndComplete(t *testing.T) {
	for seed := range uint64(200) {
		steps := drawSchedule(seed)
		if !slices.Equal(steps, drawSchedule(seed)) || slices.Equal(steps, drawSchedule(seed+1)) {
			t.Fatalf("seed %d does not determine a schedule of its own", seed)
		}
		live, seen := map[int]bool{0: true, 1: true}, map[event]bool{}
		for _, s := range steps {
			seen[s.Event] = true
			switch s.Event {
			case join:
				live[s.Member] = true
			case leave, kill, freeze, expire:
				if !live[s.Member] || len(live) < 2 {
					t.Fatalf("seed %d: %v with the members %v", seed, s, live)
				}
				if s.Event == leave || s.Event == kill {
					delete(live, s.Member)
				}
			}
			if s.Member >= allMembers {
				t.Fatalf("seed %d: %v has no process", seed, s)
			}
		}
		if len(seen) != len(events) {
			t.Fatalf("seed %d has only %v", seed, seen)
		}
	}
}
