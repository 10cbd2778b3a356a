package lag

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

func TestLagOfAPosition(t *testing.T) {
	for name, tc := range map[string]struct {
		Position
		want        Total
		sinceCommit int64 // what kafka-consumer-groups.sh shows, or 0 where it shows no lag or a negative one
		text, note  string
	}{
		"behind":              {Position{Committed: 30, Start: 10, End: 100}, Total{Records: 70}, 70, "70", ""},
		"at the end":          {Position{Committed: 100, End: 100}, Total{}, 0, "0", ""},
		"below the start":     {Position{Committed: 30, Start: 80, End: 100}, Total{Records: 20, Deleted: 50}, 70, "20", "omits 50 records"},
		"past the end":        {Position{Committed: 101, End: 100}, Total{PastEnd: 1}, 0, "0", "past the end"},
		"no commit":           {Position{Committed: -1, Start: 10, End: 100}, Total{Records: 90, WithoutCommit: 90}, 0, "90", "includes 90"},
		"began late":          {Position{Committed: -1, Begin: 95, End: 100}, Total{Records: 5, WithoutCommit: 5}, 0, "5", "includes 5"},
		"not read":            {Position{Committed: -1, Start: 10, End: 100, Optional: true}, Total{Omitted: 90}, 0, "0", "omits 90"},
		"no leader":           {Position{Committed: 30, Start: -1, End: -1}, Total{Unmeasured: 1}, 0, "unknown", "omits 1 partition"},
		"not read, down":      {Position{Committed: -1, Start: -1, End: -1, Optional: true}, Total{}, 0, "0", ""},
		"only the end":        {Position{Committed: 30, Start: -1, End: 100}, Total{Records: 70}, 70, "70", ""},
		"no origin":           {Position{Committed: -1, Start: -1, End: 100}, Total{WithoutStart: 1}, 0, "0", "older version"},
		"empty, only the end": {Position{Committed: -1, Start: -1}, Total{}, 0, "0", ""},
		"stopped":             {Position{Committed: -1, End: 100}.OfStopped(true), Total{Records: 100, WithoutCommit: 100}, 0, "100", "includes 100"},
		"unknown begin":       {Position{Committed: -1, End: 100}.OfStopped(false), Total{Omitted: 100}, 0, "0", "starting point is unknown"},
		"stopped, down":       {Position{Committed: -1, Start: -1, End: -1}.OfStopped(false), Total{Unmeasured: 1}, 0, "unknown", "omits 1 partition"},
		"share group":         {Position{Committed: 30, End: 100, Done: 5}, Total{Records: 65}, 65, "65", ""},
		"was reset":           {Position{Committed: 100, End: 100, Skipped: 40}, Total{Skipped: 40}, 0, "0", "skipped at least 40"},
		"unsubscribed":        {Position{Committed: 30, End: 100, Unsubscribed: true}, Total{Records: 70, Unsubscribed: 70}, 70, "70", "subscribes"},
	} {
		got := tc.Lag()
		if got != tc.want || got.SinceCommit() != tc.sinceCommit || got.Format(display.Thousands) != tc.text {
			t.Errorf("%s: %+v, %d since the commit, shown as %q", name, got, got.SinceCommit(), got.Format(display.Thousands))
		}
		if notes := strings.Join(got.Notes(), " "); !strings.Contains(notes, tc.note) || (notes == "") != (tc.note == "") {
			t.Errorf("%s: the notes are %q", name, notes)
		}
	}
}

func TestTotalOmitsTopicsThatTheCallerMayNotSee(t *testing.T) {
	in := func(topic string, log *Log) Partition {
		return Partition{Topic: topic, Log: log}
	}
	s := Sample{Partitions: []Partition{in("a", &Log{End: 1}), in("down", nil)},
		Unsubscribed: []Partition{in("b", &Log{End: 10}), in("secret", &Log{End: 100})}}
	hides := s.Restrict(Access{Topic: func(name string) bool { return name != "secret" }})
	if got := s.Total().Format(display.Thousands); !hides || got != "at least 11" {
		t.Errorf("the lag is %s; hides partitions: %v", got, hides)
	}
}
