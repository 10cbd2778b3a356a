package task

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestTasksExcludeEachOtherAndAllRun(t *testing.T) {
	rng := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	for range 300 {
		s := NewSchedule[string]()
		var updates []ScheduleUpdate
		var deletions []string
		var scanning, scanOwed bool
		updateOwed, deletionOwed := map[id.TopicPartition]bool{}, map[string]bool{}
		for step := 0; step < 60 || scanning || len(updates)+len(deletions) > 0; step++ {
			var requested []id.TopicPartition
			tp := id.TopicPartition{Topic: []string{"a", "b"}[rng.IntN(2)], Partition: rng.Int32N(2)}
			switch event := rng.IntN(7); {
			case event == 0 && step < 60:
				requested, updateOwed[tp] = append(requested, tp), true
			case event == 1 && step < 60:
				deletionOwed[tp.Topic] = true
				s.RequestDeletion(tp.Topic, tp.Topic)
			case event == 2 && step < 60:
				scanOwed = true
				s.RequestScan()
			case event == 3 && scanning:
				scanning = false
				s.EndScan()
			case event == 4 && slices.Contains(deletions, tp.Topic):
				deletions = slices.DeleteFunc(deletions, func(topic string) bool { return topic == tp.Topic })
				s.EndDeletion(tp.Topic)
			case len(updates) > 0:
				i := rng.IntN(len(updates))
				if s.EndUpdate(updates[i].TopicPartition) {
					requested = append(requested, updates[i].TopicPartition)
				}
				updates = slices.Delete(updates, i, i+1)
			}
			for _, topic := range s.StartDeletions() {
				if scanning || slices.ContainsFunc(updates, func(u ScheduleUpdate) bool { return u.Topic == topic }) {
					t.Fatalf("%s is deleted beside the scan (%t) or the updates %v", topic, scanning, updates)
				}
				deletions = append(deletions, topic)
				delete(deletionOwed, topic)
			}
			for _, u := range s.StartUpdates(append(requested, s.Resumed()...)) {
				if slices.ContainsFunc(updates, func(other ScheduleUpdate) bool { return other.TopicPartition == u.TopicPartition }) {
					t.Fatalf("%v runs twice", u)
				}
				if want := scanning || deletionOwed[u.Topic] || slices.Contains(deletions, u.Topic); u.RoleOnly != want {
					t.Fatalf("%+v, want RoleOnly %t", u, want)
				}
				updates = append(updates, u)
				if !u.RoleOnly {
					delete(updateOwed, u.TopicPartition)
				}
			}
			if s.StartScan() {
				if scanning || len(updates)+len(deletions)+len(updateOwed) > 0 {
					t.Fatalf("the scan starts beside %v and %v, or before %v", updates, deletions, updateOwed)
				}
				scanning, scanOwed = true, false
			}
		}
		if scanOwed || len(updateOwed)+len(deletionOwed) > 0 {
			t.Fatalf("never started: scan %t, updates %v, deletions %v", scanOwed, updateOwed, deletionOwed)
		}
	}
}
