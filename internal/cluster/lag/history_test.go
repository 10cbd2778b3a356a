package lag

import (
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// watched is a partition whose leader has watched it for 400 s. Times are in seconds from the start of the measurement.
type watched struct {
	owner   string
	end     func(second int) id.Offset
	commits map[int]id.Offset
	// fetchedUntil is when its fetches, which followed the end, stopped.
	fetchedUntil int
	edit         func(int, *Partition)
}

const (
	watchedSince = -400
	stillFetches = 100
)

func (w watched) flow() flow {
	return flow{owner: w.owner}.with(func(second int, p *Partition) {
		p.Committed, p.CommitAge = -1, 0
		var earlier []Mark
		for _, c := range commitsAt(w.commits) {
			if age := time.Duration(c.AgoMs)*time.Millisecond + time.Duration(second)*time.Second; age >= 0 {
				p.Committed, p.CommitAge, earlier = c.Offset, age, append(earlier, c)
			}
		}
		if len(earlier) == 0 {
			earlier = []Mark{{-1000 * watchedSince, -1}}
		}
		fetched := w.end(min(second, w.fetchedUntil))
		p.Log.End, p.Log.LastStable, p.Log.Fetches = w.end(second), w.end(second), []Fetch{{Requested: fetched, Reached: fetched}}
		seen(watchedSince, w.end, earlier[max(len(earlier)-MaxCommits, 0):])(second, p)
		if second == 0 {
			p.Log.History.Unfetched = time.Duration(max(-w.fetchedUntil, 0)) * time.Second
		}
		if w.edit != nil {
			w.edit(second, p)
		}
	})
}

func (w watched) withVerdict(stall display.Stall) watched {
	edit := w.edit
	w.edit = func(second int, p *Partition) {
		p.Stall = &stall
		if edit != nil {
			edit(second, p)
		}
	}
	return w
}

// every returns commits at an interval, up to a time.
func every(interval, until int, offset func(second int) id.Offset) map[int]id.Offset {
	commits := map[int]id.Offset{}
	for at := until; at >= watchedSince; at -= interval {
		commits[at] = offset(at)
	}
	return commits
}

// inBursts writes for 20 s of every 60. One burst begins at start.
func inBursts(start, perSecond int) func(int) id.Offset {
	return func(second int) id.Offset {
		n := second - start + 600
		return id.Offset(perSecond * (n/60*20 + min(n%60, 20)))
	}
}

// jump writes one record a second, and a number of them at one time.
func jump(at int, records id.Offset) func(int) id.Offset {
	return func(second int) id.Offset {
		if second < at {
			return id.Offset(1000 + second)
		}
		return id.Offset(1000+second) + records
	}
}

// restarts replaces the only member at each time.
func restarts(m Measurement, r Rebalance, secondsAgo ...int) Measurement {
	for i, ago := range secondsAgo {
		r.Ago, r.Left, r.Joined = time.Duration(ago)*time.Second, []string{strconv.Itoa(i)}, []string{strconv.Itoa(i + 1)}
		m.Rebalances = append(m.Rebalances, r)
	}
	return m
}

func TestDiagnoseWithHistory(t *testing.T) {
	steady, idle := linear(10_000, 10), linear(10_000, 0)
	of := func(partitions ...watched) Measurement {
		var flows []flow
		for _, w := range partitions {
			flows = append(flows, w.flow())
		}
		return measure(flows...)
	}
	// until keeps up until it stops committing and fetching.
	until := func(interval, commits, fetches int) watched {
		return watched{owner: "a", end: steady, commits: every(interval, commits, steady), fetchedUntil: fetches}
	}
	with := func(w watched, edit func(int, *Partition)) watched { w.edit = edit; return w }
	ownedBy := func(owner string, w watched) watched { w.owner = owner; return w }
	// stalled and hung add the leader's verdict.
	stalled := func(w watched) watched { return w.withVerdict(display.Stall{Seconds: 107}) }
	hung := func(w watched) watched { return w.withVerdict(display.Stall{Seconds: 107, StillFetches: true}) }
	healthy := until(5, 12, stillFetches)
	polling := func(interval, last, perSecond int) watched {
		return watched{"a", steady, every(interval, last, linear(5000, perSecond)), -100, nil}
	}
	reads := func(perSecond int, end func(int) id.Offset) watched {
		return watched{"a", end, every(5, 12, linear(end(0)-150, perSecond)), -5, nil}
	}
	unfetched := func(_ int, p *Partition) { p.Log.Fetches = nil }
	gone := with(ownedBy("", until(5, -100, -100)), unfetched)
	skipped := func(ago time.Duration) func(int, *Partition) {
		return func(_ int, p *Partition) { p.Log.Skipped = &Skipped{Records: 1200, Resets: 2, Ago: ago} }
	}
	trailing := func(by id.Offset, edit func(int, *Partition)) watched {
		return watched{"a", idle, map[int]id.Offset{-200: 10_000 - by}, stillFetches, edit}
	}
	oneMore := func(second int) id.Offset { return id.Offset(10_000 + min(max(second+100, 0), 1)) }
	evicted := Rebalance{Cause: "leave", Why: "a left: poll timeout", Emptied: true, PollTimedOut: true}
	left := Rebalance{Cause: "leave", Why: "a left", Emptied: true}
	scaledIn := of(stalled(until(5, -100, -100)))
	for _, ago := range []time.Duration{50 * time.Second, 30 * time.Second} {
		scaledIn.Rebalances = append(scaledIn.Rebalances, Rebalance{Ago: ago, Left: []string{ago.String()}})
	}
	withoutController := of(until(5, -100, -100))
	withoutController.NoController = true

	expectDiagnoses(t, diagnoses{
		"frozen":                        {of(stalled(until(5, -100, -100))), "stalled", "Member a at host-a has stalled in t-0 at offset 9000. It has committed nothing for 107 s"},
		"frozen, no verdict":            {of(until(5, -100, -100)), "unproven", ""},
		"frozen before a marker":        {of(stalled(trailing(1, func(_ int, p *Partition) { p.Log.Inspection.NoRecords = true }))), "stalled", ""},
		"has caught up since":           {of(stalled(trailing(0, nil))), "keeps-up", ""},
		"frozen briefly":                {of(until(5, -40, -40)), "unproven", "committed nothing for 47 s"},
		"frozen, commits every minute":  {of(stalled(until(60, -100, -100))), "stalled", "has stopped fetching"},
		"late, commits every minute":    {of(until(60, -70, -70)), "unproven", ""},
		"frozen beside a healthy one":   {of(ownedBy("b", healthy), stalled(until(5, -100, -100))), "stalled", "Member a"},
		"frozen beside an idle one":     {of(stalled(until(5, -100, -100)), trailing(0, nil)), "stalled", "has stopped fetching"},
		"frozen without a commit":       {of(stalled(watched{"a", steady, nil, -300, nil})), "stalled", ""},
		"fetches slowly, never commits": {of(watched{"a", steady, nil, -100, nil}), "unproven", ""},
		"frozen, partly measured":       {of(stalled(until(5, -100, -100)), with(healthy, func(_ int, p *Partition) { p.Log = nil })), "stalled", ""},
		"frozen under a new leader":     {of(with(until(5, -100, -100), func(_ int, p *Partition) { p.Log.History = nil })), "unproven", "no history"},
		"short rebalance":               {rebalanced(of(stalled(until(5, -100, -100))), Rebalance{}, 20*time.Second), "stalled", ""},
		"long rebalance":                {rebalanced(of(until(5, -100, -100)), Rebalance{Waited: time.Minute}, 20*time.Second), "unproven", ""},
		"unowned":                       {of(healthy, stalled(gone)), "stalled", "No member is known to own t-1"},
		"no controller":                 {withoutController, "unproven", "no controller"},
		"hung, prefetches":              {of(hung(until(5, -100, stillFetches))), "stalled", "still fetches"},
		"late checkpoint":               {of(until(60, -100, stillFetches)), "unproven", ""},
		"has committed once":            {of(watched{"a", steady, map[int]id.Offset{-390: steady(-390)}, stillFetches, nil}), "unproven", ""},
		"commits every five minutes":    {of(watched{"a", steady, map[int]id.Offset{-380: steady(-380), -150: steady(-150)}, stillFetches, nil}), "rare-commits", ""},
		"reads from a follower":         {of(with(until(60, -30, 0), fetch(func(_ int, f *Fetch) { f.Reached = -1 }))), "rare-commits", ""},
		"long poll after a burst":       {of(watched{"a", jump(-100, 5000), every(5, -105, jump(0, 0)), -100, nil}), "unproven", ""},
		"its last fetch got a burst":    {of(watched{"a", jump(-100, 5000), every(5, -105, jump(0, 0)), -105, nil}), "unproven", ""},
		"commits a burst first":         {of(watched{"a", jump(-100, 500), every(5, -100, jump(-100, 500)), -100, nil}), "unproven", ""},
		"frozen after a burst":          {of(stalled(watched{"a", jump(-100, 5000), every(5, -105, jump(0, 0)), -100, nil})), "stalled", "lower max.poll.records"},
		"hung between timed commits":    {of(watched{"a", steady, map[int]id.Offset{-140: 8600, -80: 9200, -20: 9400}, -55, nil}), "unproven", ""},
		"the same, prefetches":          {of(watched{"a", steady, map[int]id.Offset{-140: 8600, -80: 9200, -20: 9400}, stillFetches, nil}), "unproven", ""},
		"slow between timed commits":    {of(watched{"a", steady, map[int]id.Offset{-140: 8600, -80: 9200, -20: 9400}, -25, nil}), "too-slow", ""},
		"next timed commit is missing":  {of(stalled(watched{"a", steady, map[int]id.Offset{-210: 7900, -150: 8500, -90: 8700}, -125, nil})), "stalled", ""},
		"commits were held up":          {of(watched{"a", steady, map[int]id.Offset{-70: 9300, -65: 9350, -5: 9380}, -10, nil}), "unproven", ""},
		"slow, then hung":               {of(stalled(polling(5, -100, 4))), "stalled", ""},
		"slow, then silent":             {of(polling(5, -30, 4)), "unproven", ""},
		"held by a transaction": {of(with(until(5, -100, -100), func(_ int, p *Partition) {
			p.Log.LastStable, p.Log.Fetches = 9000, append(p.Log.Fetches, Fetch{Reached: 9000, ReadCommitted: true})
		})), "unproven", ""},

		"paused":                {of(stalled(until(5, -100, -100)), healthy, healthy), "stalled", "Member a at host-a has stalled in t-0 at offset 9000 for 107 s"},
		"paused, never commits": {of(stalled(watched{"a", steady, nil, -100, nil}), watched{"a", steady, nil, stillFetches, nil}), "stalled", "progress in other partitions"},
		"paused briefly":        {of(until(5, -30, -30), healthy, healthy), "unproven", "have not advanced in t-0 at offset 9700"},
		"just paused":           {of(until(5, -6, -6), healthy, healthy), "unproven", "have not advanced in t-0"},
		"dead thread":           {of(hung(until(5, -100, stillFetches)), healthy), "stalled", "progress in other partitions"},
		"busy thread":           {of(until(5, -30, stillFetches), healthy), "unproven", ""},
		"one at a time":         {of(until(5, -100, -100), polling(5, 12, 8)), "too-slow", ""},
		"beside an idle one":    {of(polling(50, -30, 4), trailing(0, nil)), "too-slow", ""},

		"long polls":             {of(polling(50, -30, 4)), "too-slow", "reading 4.0 records/s while 10"},
		"polls like a stall":     {of(polling(125, -100, 4)), "too-slow", "reading 4.0"},
		"a little too slow":      {of(polling(60, -30, 9)), "too-slow", "reading 9.0"},
		"hardly too slow":        {of(polling(20, -10, 9)), "unproven", ""},
		"growing polls":          {of(watched{"a", steady, map[int]id.Offset{-160: 8400, -150: 8410, -100: 8460}, -100, nil}), "too-slow", "reading 1.0"},
		"long polls, catches up": {of(polling(25, -20, 20)), "catching-up", ""},
		"uneven polls":           {of(watched{"a", steady, map[int]id.Offset{-420: 5000, -100: 8000, -70: 8010, -40: 8800, -10: 8810}, -40, nil}), "unproven", ""},
		"delays records":         {of(polling(20, -10, 10)), "unproven", "on purpose"},

		"in a burst":        {of(reads(10, inBursts(-5, 20))), "catching-up", "average over the producers' last bursts"},
		"slow in a pause":   {of(reads(5, inBursts(-25, 30))), "too-slow", "reading 5.0 records/s while 10"},
		"after a backfill":  {of(reads(5, jump(-100, 5000))), "catching-up", ""},
		"first pause":       {of(reads(5, func(second int) id.Offset { return steady(min(second, -5)) })), "unproven", "until just now"},
		"first burst":       {of(reads(5, func(second int) id.Offset { return id.Offset(1000 + 30*max(second+10, 0)) })), "unproven", "may be a burst"},
		"bursts have ended": {of(reads(5, func(second int) id.Offset { return inBursts(0, 30)(min(second, -150)) })), "catching-up", ""},
		"bursts became load": {of(reads(10, func(second int) id.Offset {
			return inBursts(0, 20)(min(second, -100)) + id.Offset(20*max(second+100, 0))
		})), "too-slow", ""},

		"evicted":                 {restarts(of(gone), evicted, 70, 40, 10), "rebalances", "stuck in t-0 at offset 9000. That happened 3 times"},
		"crashes":                 {restarts(of(until(5, -100, -100)), Rebalance{Cause: "join"}, 70, 30), "rebalances", "crash on the record"},
		"crashes, no offset":      {restarts(measure(), left, 70, 30), "rebalances", "never committed"},
		"evicted once":            {restarts(of(gone), evicted, 10), "stalled", "stopped polling in t-0 at offset 9000"},
		"left after five minutes": {restarts(of(with(ownedBy("", until(5, -330, 0)), unfetched)), left, 40), "stalled", "stopped polling"},
		"gave up":                 {restarts(of(gone), left, 100, 90, 80), "no-members", "a left"},
		"scaled in":               {scaledIn, "stalled", ""},
		"deployed":                {restarts(of(until(60, -10, stillFetches)), Rebalance{}, 20, 15), "rare-commits", ""},
		"scheduled":               {restarts(of(with(ownedBy("", until(60, -30, 0)), unfetched)), left, 161, 101, 41), "rare-commits", "scheduled job"},

		"job":                     {of(ownedBy("", until(60, -30, stillFetches))), "rare-commits", "reads without members"},
		"job, first commit":       {of(watched{"", steady, map[int]id.Offset{-20: 9800}, stillFetches, nil}), "rare-commits", "commits advance"},
		"job, fetches elsewhere":  {of(with(ownedBy("", until(60, -30, 0)), unfetched)), "rare-commits", "reads without members"},
		"job, slow":               {of(ownedBy("", polling(50, -30, 4))), "too-slow", "no member of the group"},
		"job, frozen":             {of(ownedBy("", until(60, -100, -100))), "stalled", ""},
		"job, or another's fetch": {of(ownedBy("", until(5, -100, stillFetches))), "unproven", ""},
		"job, ended":              {of(gone), "no-members", "check whether it runs"},
		"offsets were reset":      {of(watched{"", steady, map[int]id.Offset{-20: 0}, 0, unfetched}), "unproven", "reset the offsets"},

		"first commit is due": {rebalanced(of(watched{"a", steady, nil, stillFetches, nil}), Rebalance{Routine: true}, 40*time.Second), "unproven", "joined 40 s ago"},

		"skips":        {of(with(healthy, skipped(time.Minute))), "skipped-records", "skipped 1,200 records in t-0"},
		"skips, slow":  {of(with(polling(50, -30, 4), skipped(time.Minute))), "skipped-records too-slow", ""},
		"skipped once": {of(with(healthy, skipped(time.Hour))), "keeps-up", "60 minutes ago"},

		"lag of one":            {of(trailing(1, nil), trailing(0, nil)), "lag-of-one", "A constant lag of 1 is harmless"},
		"one and a marker":      {of(trailing(2, func(_ int, p *Partition) { p.Log.Inspection.Transactional = true })), "lag-of-one", ""},
		"lag of two":            {of(trailing(2, nil)), "unproven", ""},
		"one is not fetched":    {of(trailing(1, fetch(func(_ int, f *Fetch) { f.Reached-- }))), "unproven", ""},
		"one since last commit": {of(watched{"a", oneMore, map[int]id.Offset{-200: 10_000}, stillFetches, nil}), "unproven", ""},
	})
}
