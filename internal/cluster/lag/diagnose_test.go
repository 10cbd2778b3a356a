package lag

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// flow is a partition whose log has 10,000 records at first. Its owner commits every 5 s and fetches what it reads.
type flow struct {
	owner                string
	backlog, write, read int
	edit                 func(second int, p *Partition)
}

func (f flow) with(edit func(second int, p *Partition)) flow {
	f.edit = edit
	return f
}

func measure(flows ...flow) (m Measurement) {
	for second := range int(Window/time.Second) + 1 {
		s := Sample{At: time.Duration(second) * time.Second, Hosts: map[string]string{}}
		for n, f := range flows {
			end := id.Offset(10_000 + f.write*second)
			read := func(second int) id.Offset { return id.Offset(10_000 - f.backlog + f.read*second) }
			sinceCommit := (second + 1) % 5
			p := Partition{Topic: "t", Partition: int32(n), Owner: f.owner,
				Committed: read(second - sinceCommit), CommitAge: time.Duration(sinceCommit) * time.Second,
				Log: &Log{LastStable: end, End: end, Fetches: []Fetch{{Requested: read(second), Reached: read(second)}},
					Inspection: &Inspection{Age: Unknown}}}
			if f.owner != "" {
				s.Hosts[f.owner] = "host-" + f.owner
			}
			if f.edit != nil {
				f.edit(second, &p)
			}
			s.Partitions = append(s.Partitions, p)
		}
		m.Samples = append(m.Samples, s)
	}
	return m
}

// committedOnce leaves the commit at an offset, made some seconds before the measurement.
func committedOnce(offset id.Offset, before int) func(int, *Partition) {
	return func(second int, p *Partition) {
		p.Committed, p.CommitAge = offset, time.Duration(before+second)*time.Second
	}
}

func both(a, b func(int, *Partition)) func(int, *Partition) {
	return func(second int, p *Partition) { a(second, p); b(second, p) }
}

func fetch(edit func(second int, f *Fetch)) func(int, *Partition) {
	return func(second int, p *Partition) { edit(second, &p.Log.Fetches[0]) }
}

func rebalanced(m Measurement, r Rebalance, ago ...time.Duration) Measurement {
	for _, r.Ago = range ago {
		m.Rebalances = append(m.Rebalances, r)
	}
	return m
}

// seen gives a partition a history that begins at a second before the measurement. end returns the high watermark.
func seen(since int, end func(second int) id.Offset, commits []Mark) func(int, *Partition) {
	return func(second int, p *Partition) {
		if second > 0 {
			return
		}
		h := &History{Commits: commits, OwnedFor: time.Duration(-since) * time.Second}
		for at := since; at <= 0; at += 5 {
			if len(h.Ends) == 0 || end(at) > h.Ends[len(h.Ends)-1].Offset {
				h.Ends = append(h.Ends, Mark{int64(-1000 * at), end(at)})
			}
		}
		p.Log.History = h
	}
}

func linear(now id.Offset, perSecond int) func(int) id.Offset {
	return func(second int) id.Offset { return now + id.Offset(perSecond*second) }
}

func commitsAt(offsets map[int]id.Offset) (marks []Mark) {
	for _, second := range slices.Sorted(maps.Keys(offsets)) {
		marks = append(marks, Mark{int64(-1000 * second), offsets[second]})
	}
	return marks
}

func TestDiagnose(t *testing.T) {
	healthy := func(owner string) flow { return flow{owner: owner, write: 10, read: 10} }
	slow := func(owner string) flow { return flow{owner: owner, backlog: 5000, write: 10, read: 4} }
	stuck := flow{owner: "a", backlog: 5000, write: 10}
	buffered := func(_ int, p *Partition) { p.Log.Fetches[0] = Fetch{Requested: p.Log.End, Reached: p.Log.End} }
	aged := func(age time.Duration) func(int, *Partition) {
		return func(_ int, p *Partition) { p.Log.Inspection.Age = age }
	}
	otherReader := func(_ int, p *Partition) {
		p.Log.Fetches = append(p.Log.Fetches, Fetch{Requested: p.Log.End, Reached: p.Log.End})
	}
	formerOwner := func(_ int, p *Partition) { p.Log.Fetches = append(p.Log.Fetches, Fetch{Requested: 7, Reached: 7}) }
	unmeasured := func(_ int, p *Partition) { p.Log = nil }
	unfetched := func(_ int, p *Partition) { p.Log.Fetches = nil }
	openAt := func(offset id.Offset) func(int, *Partition) {
		return func(_ int, p *Partition) { p.Log.LastStable, p.Log.Inspection.Transaction = offset, "x" }
	}
	readCommitted := fetch(func(_ int, f *Fetch) { f.ReadCommitted = true })
	throttledFor := func(seconds int) func(int, *Partition) {
		return fetch(func(second int, f *Fetch) {
			if second < seconds {
				f.Quota = &Quota{Key: "consumer_byte_rate", Rate: 1048576, User: "u"}
			}
		})
	}
	repeating := fetch(func(second int, f *Fetch) { f.Repeated, f.Repeats, f.BatchBytes, f.MaxBytes = 5000, second, 70, 100 })
	truncated := fetch(func(_ int, f *Fetch) {
		f.Repeated, f.Repeats, f.BatchBytes, f.MaxBytes, f.Truncated = 5000, 2, 2000, 1000, true
	})
	slowInterval := seen(-150, linear(10_000, 10), commitsAt(map[int]id.Offset{-140: 4520, -80: 4760, -20: 5000}))
	between := func(edit func(int, *Partition)) flow {
		return stuck.with(both(both(committedOnce(5000, 20), buffered), edit))
	}
	// waitedBefore is a history with two commits that were at the end, the last of them 40 s before the measurement.
	waitedBefore := func(seconds int) func(int, *Partition) {
		return func(second int, p *Partition) {
			commits := map[int]id.Offset{-40: p.Committed, -40 - seconds: p.Committed - id.Offset(10*seconds)}
			if seconds > 0 {
				seen(-45-seconds, linear(10_000, 10), commitsAt(commits))(second, p)
			}
		}
	}
	everyMinute := both(committedOnce(9600, 40), waitedBefore(60))
	burstAfterCommit := seen(-120, func(second int) id.Offset {
		if second < -15 {
			return min(linear(5400, 10)(second), 5000)
		}
		return 10_000
	}, commitsAt(map[int]id.Offset{-100: 4400, -40: 5000}))
	holding := func(f flow, records id.Offset) flow {
		return f.with(func(_ int, p *Partition) { p.Log.Start = 10_000 - records })
	}
	ofBytes := func(n int) func(int, *Partition) {
		return func(_ int, p *Partition) { p.Log.Inspection.RecordBytes = n }
	}
	onlyOne := func(edit func(int, *Partition)) Measurement { // t-2 has all records
		return measure(holding(flow{owner: "a"}, 0), holding(flow{owner: "b"}, 0), flow{"c", 5000, 80, 30, edit})
	}
	longer := func(_ int, p *Partition) { p.Log.End += 50_000 }
	beganAt := func(offset id.Offset) func(int, *Partition) {
		return both(committedOnce(-1, 0), fetch(func(_ int, f *Fetch) { f.Lowest = offset }))
	}
	prefetched := both(throttledFor(13), fetch(func(second int, f *Fetch) {
		f.Requested = id.Offset(6000 + 8*second)
		f.Reached = f.Requested
	}))
	sinceCommit := func(offset id.Offset, before int, usual int) flow {
		return slow("a").with(both(prefetched, both(committedOnce(offset, before), waitedBefore(usual))))
	}
	leave := Rebalance{Waited: 3 * time.Second, Cause: "leave", Why: "b left"}

	expectDiagnoses(t, diagnoses{
		"healthy":                      {measure(healthy("a"), healthy("b")), "keeps-up", "wrote 20 records/s and the group read 20"},
		"only markers":                 {measure(flow{owner: "a", backlog: 1}.with(func(_ int, p *Partition) { p.Log.Inspection.NoRecords = true })), "keeps-up", "every record"},
		"rare commits":                 {measure(healthy("a").with(everyMinute)), "rare-commits", "47 s ago"},
		"hung, prefetches":             {measure(healthy("a").with(committedOnce(9600, 40))), "unproven", "may be stuck"},
		"rare, overdue":                {measure(healthy("a").with(both(everyMinute, waitedBefore(25)))), "unproven", "may be stuck"},
		"rare in another partition":    {measure(healthy("a").with(everyMinute), healthy("a").with(committedOnce(9600, 40))), "rare-commits", ""},
		"hung beside a rare one":       {measure(healthy("a").with(everyMinute), healthy("b").with(committedOnce(9600, 40))), "unproven", "Member b"},
		"hung before its first commit": {measure(healthy("a"), healthy("b").with(committedOnce(-1, 0))), "unproven", "Member b"},
		"first commit is near":         {measure(healthy("a"), healthy("b").with(both(committedOnce(-1, 0), aged(time.Second)))), "keeps-up", ""},
		"rare, assigns itself":         {measure(healthy("").with(committedOnce(9600, 40))), "unproven", "no member of the group"},
		"rare, after a burst":          {measure(flow{owner: "a"}.with(both(committedOnce(5000, 40), burstAfterCommit))), "rare-commits", "27 s ago"},
		"rare, former owner":           {measure(healthy("a").with(both(everyMinute, formerOwner))), "rare-commits", ""},
		"rare, no fetch":               {measure(healthy("a").with(both(everyMinute, unfetched))), "unproven", "too rarely"},
		"commit was behind":            {measure(healthy("a").with(both(both(everyMinute, committedOnce(5000, 40)), aged(500*time.Second)))), "unproven", "in its buffer"},
		"another reader":               {measure(flow{owner: "a", backlog: 400, write: 10}.with(both(everyMinute, otherReader))), "unproven", ""},

		"all slow":                  {measure(slow("a"), slow("b")), "too-slow", "All 2 members are too slow, reading 8.0 records/s while 20 are written. More members do not"},
		"room for members":          {measure(slow("a"), slow("a")), "too-slow", "More members can help"},
		"slow with a buffer":        {measure(slow("a").with(buffered)), "too-slow", "reading 4.0"},
		"slow by its fetches":       {measure(slow("a").with(committedOnce(4900, 20))), "too-slow", "reading 4.0"},
		"fetches of two":            {measure(slow("a").with(both(committedOnce(4900, 20), otherReader))), "unproven", ""},
		"slow between commits":      {measure(between(slowInterval)), "too-slow", "reading 4.0"},
		"restarted in between":      {rebalanced(measure(between(slowInterval)), leave, time.Minute), "unproven", ""},
		"rates too close":           {measure(flow{owner: "a", backlog: 5000, write: 10, read: 9}), "unproven", "about as many"},
		"catching up":               {measure(flow{owner: "a", backlog: 5000, write: 10, read: 110}), "catching-up", "catches up in about 41 s"},
		"one at a time":             {measure(stuck, flow{owner: "a", backlog: 5000, write: 10, read: 100}), "catching-up", ""},
		"one slow":                  {measure(healthy("a"), slow("b")), "slow-member", "Member b at host-b is slow"},
		"peer has just got a burst": {measure(flow{"a", 0, 10, 4, nil}, slow("b")), "too-slow", "Member b at host-b is too slow"},
		"peer has not committed it": {measure(healthy("a").with(committedOnce(10_000, 1)), slow("b")), "too-slow", ""},
		"peer commits rarely":       {measure(healthy("a").with(everyMinute), slow("b")), "slow-member", ""},
		"idle peers":                {measure(flow{owner: "a"}, slow("b"), slow("b")), "too-slow", "Member b at host-b is too slow"},
		"more load":                 {measure(holding(healthy("a"), 5000), holding(healthy("b"), 5000), flow{"c", 5000, 19, 12, nil}), "uneven-load", ""},
		"more load for now":         {measure(healthy("a"), healthy("b"), flow{"c", 5000, 19, 12, nil}), "unproven", "usual share may be 13"},
		"peer is busy for now":      {measure(flow{"a", 0, 60, 60, nil}, flow{"b", 5000, 20, 15, nil}, flow{owner: "b"}, flow{owner: "c"}, flow{owner: "d"}), "too-slow", ""},
		"peer is idle for now":      {measure(flow{"a", 0, 1, 1, nil}, flow{"b", 5000, 20, 4, nil}), "too-slow", ""},
		"idle for now":              {measure(flow{"a", 5000, 0, 4, nil}, flow{"b", 0, 20, 20, nil}), "unproven", ""},
		"sticky producer":           {measure(flow{owner: "a"}, flow{owner: "b"}, flow{"c", 5000, 80, 30, ofBytes(100)}), "unproven", "t-2 got 100% of its topic's records during"},
		"sticky, slow":              {measure(flow{"a", 5000, 0, 0, nil}, flow{"a", 5000, 80, 30, ofBytes(100)}), "too-slow", "More members can help"},
		"sticky, new topic":         {onlyOne(ofBytes(10)), "unproven", "one partition at a time"},
		"one key":                   {onlyOne(ofBytes(100)), "hot-partition", "t-2 gets 100%"},
		"hot for long":              {measure(holding(healthy("a"), 60_000), holding(healthy("b"), 60_000), flow{"c", 5000, 80, 30, both(longer, aged(11*time.Minute))}), "hot-partition", ""},
		"behind for long":           {measure(healthy("a"), healthy("b"), flow{"c", 5000, 80, 30, aged(11 * time.Minute)}), "unproven", ""},
		"hot for a minute":          {measure(healthy("a"), healthy("b"), flow{"c", 5000, 80, 30, aged(time.Minute)}), "unproven", ""},
		"hot":                       {measure(holding(healthy("a"), 1000), holding(healthy("b"), 1000), flow{"c", 5000, 80, 30, nil}), "hot-partition", "t-2 gets 80%"},
		"skewed and healthy":        {measure(healthy("a"), flow{"c", 0, 80, 80, nil}), "keeps-up", ""},
		"one of two":                {measure(flow{"a", 5000, 12, 4, nil}, slow("b")), "too-slow", ""},

		"oversized":                    {measure(stuck.with(truncated)), "oversized-batch", "offset 5000 of t-0. The batch there has 2,000 bytes, but the member's fetch size is 1,000"},
		"repeats":                      {measure(stuck.with(repeating)), "repeated-fetch", "13 times"},
		"seeks back":                   {measure(stuck.with(both(both(buffered, repeating), aged(time.Second)))), "repeated-fetch", "offset 5000"},
		"was oversized":                {measure(stuck.with(both(buffered, truncated))), "unproven", ""},
		"earlier repeats":              {measure(stuck.with(fetch(func(_ int, f *Fetch) { f.Repeated, f.Repeats = 5000, 9 }))), "unproven", ""},
		"repeats, advances":            {measure(slow("a").with(repeating)), "too-slow", ""},
		"quota":                        {measure(slow("a").with(throttledFor(7))), "quota", "consumer_byte_rate=1048576 of user u"},
		"quota, committed":             {measure(slow("a").with(both(fetch(func(_ int, f *Fetch) { f.Reached = 7 }), throttledFor(13)))), "quota", ""},
		"quota, slow application":      {measure(slow("a").with(prefetched)), "too-slow", "of user u. That is no proven cause"},
		"quota, hung application":      {measure(sinceCommit(5700, 40, 0)), "unproven", "rate of reading could not be measured"},
		"quota, rare commits":          {measure(sinceCommit(5700, 40, 60)), "quota", ""},
		"quota, rare and slow":         {measure(sinceCommit(5000, 40, 60)), "unproven", "no proven cause"},
		"quota, buffer begins to fill": {measure(flow{"a", 4050, 10, 4, prefetched}), "too-slow", ""},
		"quota, no commit":             {measure(slow("a").with(both(prefetched, committedOnce(-1, 0)))), "quota", "never committed"},
		"another's quota":              {measure(slow("a").with(both(throttledFor(13), otherReader))), "too-slow", ""},
		"slow before it":               {measure(slow("a").with(both(both(buffered, openAt(9000)), readCommitted))), "too-slow", ""},
		"brief throttling":             {measure(slow("a").with(throttledFor(6))), "too-slow", ""},
		"harmless quota":               {measure(healthy("a").with(throttledFor(13))), "keeps-up", ""},
		"transaction":                  {measure(stuck.with(both(openAt(5000), readCommitted))), "open-transaction", "transaction x has been open at offset 5000"},
		"overlapping transactions": {measure(slow("a").with(both(func(_ int, p *Partition) { p.Log.LastStable = p.Log.Fetches[0].Reached }, readCommitted))),
			"open-transaction", ""},
		"short transactions": {measure(slow("a").with(both(buffered, both(readCommitted, func(_ int, p *Partition) { p.Log.LastStable -= 5 })))), "too-slow", ""},
		"read_uncommitted":   {measure(stuck.with(openAt(5000))), "unproven", ""},
		"not reached":        {measure(slow("a").with(both(openAt(9000), readCommitted))), "too-slow", ""},

		"rebalances":        {rebalanced(measure(slow("a")), leave, 14*time.Second, 8*time.Second, 2*time.Second), "rebalances", "leave: b left"},
		"past rebalances":   {rebalanced(measure(slow("a")), leave, 3*time.Minute, 2*time.Minute, time.Minute), "too-slow", ""},
		"two rebalances":    {rebalanced(measure(slow("a")), leave, 8*time.Second, 2*time.Second), "unproven", "rebalanced during"},
		"quick rebalances":  {rebalanced(measure(slow("a")), Rebalance{}, 14*time.Second, 8*time.Second, 2*time.Second), "unproven", "There were 3 in the last 14 s"},
		"no commit between": {rebalanced(measure(stuck.with(committedOnce(5000, 600))), Rebalance{}, 2*time.Minute, time.Minute, time.Second), "rebalances", ""},
		"members start":     {rebalanced(measure(slow("a")), Rebalance{Waited: time.Minute, Routine: true}, 3*time.Second, 2*time.Second, time.Second), "unproven", ""},

		"no members":                  {rebalanced(measure(flow{backlog: 5000}.with(unfetched)), leave, time.Second), "no-members", "5,000 records"},
		"assigns itself":              {measure(healthy("").with(unfetched)), "keeps-up", ""},
		"never committed":             {measure(healthy("a").with(committedOnce(-1, 0))), "never-committed", "10,120 records, and its fetches are at the end"},
		"began at the end":            {measure(flow{owner: "a"}.with(beganAt(10_000))), "keeps-up", "older records do not count"},
		"began at the start":          {measure(flow{owner: "a"}.with(beganAt(0))), "never-committed", "10,000 records"},
		"began at an earlier end":     {measure(healthy("a").with(beganAt(9900))), "never-committed", "220 records"},
		"one of two began at the end": {measure(flow{owner: "a"}.with(both(beganAt(10_000), otherReader))), "never-committed", "10,000 records"},
		"no member began at the end":  {measure(healthy("a"), flow{}.with(beganAt(10_000))), "unproven", "No member is known to own t-1"},
		"has not begun":               {measure(flow{owner: "a"}.with(both(beganAt(0), unfetched))), "unproven", "10,000 records"},
		"no owner":                    {measure(healthy("a"), flow{backlog: 5000}), "unproven", "No member is known to own t-1"},
		"deleted":                     {measure(stuck.with(func(_ int, p *Partition) { p.Log.Start = 5100 })), "unproven", "omits 100 records"},

		"leader down":     {measure(healthy("a"), slow("b").with(unmeasured)), "unproven", "in the partitions that were measured"},
		"partly measured": {measure(slow("a"), slow("a").with(unmeasured)), "unproven", "omit 1 partition"},
		"none measured":   {measure(slow("a").with(unmeasured)), "unproven", "No partition could be measured"},
	})
}

// diagnoses has the expected causes of measurements, and a part of their reports.
type diagnoses map[string]struct {
	Measurement
	causes, text string
}

func expectDiagnoses(t *testing.T, cases diagnoses) {
	t.Helper()
	for name, tc := range cases {
		r := Diagnose(tc.Measurement)
		var causes []string
		text := fmt.Sprint(r.Summary(), r.Notes)
		for _, f := range r.Findings {
			causes = append(causes, string(f.Cause))
			text += f.Evidence + " " + f.Remedy
		}
		if strings.Join(causes, " ") != tc.causes || !strings.Contains(text, tc.text) {
			t.Errorf("%s: want %s with %q, got %v: %s", name, tc.causes, tc.text, causes, text)
		}
		_, err := json.Marshal(r) // it refuses NaN
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTimeUntilDeletion(t *testing.T) {
	for name, tc := range map[string]struct {
		read int
		Inspection
		want float64 // -1: never
	}{
		"stopped":      {0, Inspection{Age: time.Hour, Retention: 2 * time.Hour}, 3600},
		"half as fast": {5, Inspection{Age: time.Hour, Retention: 2 * time.Hour}, 7200},
		"overdue":      {50, Inspection{Age: 3 * time.Hour, Retention: 2 * time.Hour}, 0},
		"catching up":  {50, Inspection{Age: time.Hour, Retention: 2 * time.Hour}, -1},
		"unlimited":    {0, Inspection{Age: time.Hour}, -1},
		"no timestamp": {0, Inspection{Age: Unknown, Retention: time.Hour}, -1},
		"size first":   {0, Inspection{Age: time.Hour, Retention: 2 * time.Hour, RecordBytes: 10, RetentionBytes: 61_200}, 100},
	} {
		f := flow{"a", 5000, 10, tc.read, func(_ int, p *Partition) { p.Log.Inspection = &tc.Inspection }}
		got := -1.0
		if left := Diagnose(measure(f)).RetentionSeconds; left != nil {
			got = math.Round(*left)
		}
		if got != tc.want {
			t.Errorf("%s: got %v s, want %v", name, got, tc.want)
		}
	}
}

func TestLengthOfMeasurement(t *testing.T) {
	for name, tc := range map[string]struct {
		flow
		seconds int
	}{
		"no lag":         {flow{owner: "a"}, 0},
		"keeps up":       {flow{owner: "a", write: 10, read: 10}, 2},
		"slow":           {flow{owner: "a", backlog: 5000, write: 10, read: 4}, 12},
		"long stopped":   {flow{backlog: 5000}.with(both(committedOnce(5000, 600), func(_ int, p *Partition) { p.Log.Fetches = nil })), 2},
		"perhaps active": {flow{backlog: 5000}.with(committedOnce(5000, 10)), 12},
	} {
		samples, n := measure(tc.flow).Samples, 0
		for !IsComplete(Measurement{Samples: samples[:n+1]}) {
			n++
		}
		if n != tc.seconds {
			t.Errorf("%s: measured for %d s, want %d", name, n, tc.seconds)
		}
	}
}

func TestMeasurementWaitsForALeaderThatMissedTheLastSample(t *testing.T) {
	m := measure(flow{"a", 5000, 10, 4, nil})
	last := &m.Samples[len(m.Samples)-1]
	last.Partitions[0].Log = nil
	if IsComplete(m) {
		t.Error("it ends without the partition")
	}
	last.At = LongestWindow
	if !IsComplete(m) {
		t.Error("it does not end")
	}
}

// A member may spend its time on a topic that the caller cannot see.
func TestHiddenPartitionsProveNoSlowness(t *testing.T) {
	m := measure(flow{"a", 5000, 10, 4, nil}, flow{owner: "a"}.with(func(_ int, p *Partition) { p.Topic = "secret" }))
	for i := range m.Samples {
		m.Samples[i].Restrict(Access{Topic: func(name string) bool { return name == "t" }})
	}
	if found := Diagnose(m).Findings; len(found) != 1 || found[0].Cause != Unproven {
		t.Error(found)
	}
}

func TestRestrict(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		log := &Log{Inspection: &Inspection{Transaction: "secret"}, Fetches: []Fetch{{Quota: &Quota{Key: "k", Rate: 1, User: "secret"}}}}
		s := Sample{Partitions: []Partition{{Topic: "secret"}, {Log: log}}}
		may := func(name string) bool { return allowed || name != "secret" }
		hides := s.Restrict(Access{Topic: may, Transaction: may, Quotas: allowed})
		text, _ := json.Marshal(s)
		want := map[bool]int{true: 3}[allowed]
		if hides == allowed || strings.Count(string(text), "secret") != want {
			t.Errorf("allowed %v: hides %v: %s", allowed, hides, text)
		}
	}
}
