package jvmconsumer

import (
	"testing"
	"time"
)

// The rows follow the table in docs/dev/design/member-views.md.
func TestHoldLimitDependsOnWhatTheMemberHasAndAwaits(t *testing.T) {
	for name, tc := range map[string]struct {
		starting, empty, lacksOffset bool
		from                         Holders
		want                         time.Duration
	}{
		"starting, nothing to come":     {starting: true, empty: true, lacksOffset: true},
		"starting, empty":               {starting: true, empty: true, from: KafkaMember, want: LongHold},
		"starting, no offset":           {starting: true, lacksOffset: true, from: SlowConsumer, want: LongHold},
		"starting, part of its share":   {starting: true, from: KafkaMember, want: StartHold},
		"running, empty, active holder": {empty: true, from: ActiveConsumer | SlowConsumer, want: LongHold},
		"running, empty, slow holder":   {empty: true, from: SlowConsumer, want: BusyHold},
		"running, empty, Kafka holder":  {empty: true, from: KafkaMember},
		"running, active holder":        {from: ActiveConsumer, want: BusyHold},
		"running, no offset":            {lacksOffset: true, from: ActiveConsumer | KafkaMember, want: BusyHold},
		"running, nothing to come":      {},
	} {
		view := MemberView{
			Empty:       tc.empty,
			Incoming:    func() Holders { return tc.from },
			LacksOffset: func() bool { return tc.lacksOffset },
		}
		if got := (Hold{starting: tc.starting}).Limit(view); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func TestOnlyTheFirstTopicReadOfARebalanceIsHeld(t *testing.T) {
	const topicPath = "/brokers/topics/t"
	for _, tc := range []struct {
		requests, path string
		held, starting bool
	}{
		{"JEL BRLR", topicPath, true, true},
		{"JEL BRLR", topicPath + "/partitions", false, true},
		{"JEL BRLRT", topicPath, false, true},
		{"JEL BRLRTCB NEL BRLR", topicPath, true, false},
		{"J BRLR", topicPath, true, false},
		{"j", topicPath, false, false},
	} {
		var tracker Tracker
		play(&tracker, tc.requests)
		hold, held := tracker.Hold(tc.path)
		if held != tc.held || hold.starting != tc.starting {
			t.Errorf("%s, %s: held %v, starting %v", tc.requests, tc.path, held, hold.starting)
		}
	}
}
