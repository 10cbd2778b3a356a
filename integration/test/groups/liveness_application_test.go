package groups

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// application is a group of JVM consumers with its topics, and what happens to them.
type application struct {
	Seed       uint64
	Version    string
	Assignor   string
	Partitions []int32 // of each topic
	Streams    []int   // of each member on each topic
	Filter     string  // static, whitelist or blacklist
	Storage    string  // zookeeper, kafka or dual
	Commit     string  // auto, timer or listener
	Reset      string
	Forbidden  string // one more topic that is hidden or describable, but not readable; or ""
	Listener   string // one of listeners, or ""
	Delay      time.Duration
	Unequal    bool // the listener of every other member takes a tenth of Delay
	Members    int
	Together   bool          // they start at the same time
	Waiter     bool          // the last of them has a filter that matches only the topic that is created later
	Absence    time.Duration // of a deleted topic
	Events     []event
}

// Rebalance listeners. MirrorMaker's waits until its stream has been idle for Delay.
const (
	slowRelease    = "slow-release"
	slowStart      = "slow-start"
	failingRelease = "failing-release"
	failingStart   = "failing-start"
	lookup         = "lookup" // of each subscribed topic in the assignment
	mirrorMaker    = "MirrorMaker"
)

var (
	listeners = []string{slowRelease, slowStart, failingRelease, failingStart, lookup, mirrorMaker}
	versions  = []string{"0.8.1.1", "0.8.2.2", "0.9.0.1", "0.10.2.2", "1.1.1"}
)

// smallTopics is the number of single-partition topics that every third application reads. Range gives
// all of them to one member, so a wrong guess of the assignor shows in the balance.
const smallTopics = 12

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// drawApplication returns an application that its version of Kafka supports. Consecutive seeds take
// turns with the listeners, so that a few seeds cover all of them.
func drawApplication(seed uint64) application {
	random := rand.New(rand.NewPCG(seed, 1))
	a := application{Seed: seed, Version: oneOf(random, versions[:2]...), Assignor: oneOf(random, "range", "roundrobin"),
		Filter: oneOf(random, "static", "static", "whitelist", "blacklist"), Storage: oneOf(random, "zookeeper", "kafka", "dual"),
		Commit: oneOf(random, "auto", "timer"), Reset: oneOf(random, "smallest", "largest"),
		Forbidden: oneOf(random, "", "", "", "hidden", "describable"), Members: 2 + random.IntN(3)}
	if turn := int(seed) % (len(listeners) + 2); turn < len(listeners) {
		a.Listener, a.Version, a.Commit = listeners[turn], oneOf(random, versions[2:]...), oneOf(random, "auto", "timer", "listener")
	}
	if a.Version == versions[0] {
		a.Assignor, a.Storage = "range", "zookeeper"
	}
	switch a.Listener {
	case slowRelease, slowStart:
		a.Delay = oneOf(random, time.Second, 3*time.Second, 5*time.Second)
	case mirrorMaker:
		a.Version, a.Filter, a.Commit, a.Delay = "1.1.1", "whitelist", "listener", oneOf(random, 3*time.Second, 10*time.Second)
	}
	equalStreams := a.Filter != "static" || a.Assignor == "roundrobin"
	streams := 1 + random.IntN(2)
	for range 1 + random.IntN(3) {
		if !equalStreams {
			streams = 1 + random.IntN(2)
		}
		a.Partitions, a.Streams = append(a.Partitions, oneOf[int32](random, 2, 4, 4, 6)), append(a.Streams, streams)
	}
	if seed%3 == 0 {
		a.Partitions, a.Streams = slices.Repeat([]int32{1}, smallTopics), slices.Repeat(a.Streams[:1], smallTopics)
	}
	if a.Listener == lookup { // some members get no partition of this topic
		a.Partitions[len(a.Partitions)-1] = 1
	}
	a.Waiter = a.Filter == "whitelist" && a.Listener != mirrorMaker && random.IntN(2) == 0
	a.Absence = oneOf(random, time.Second, a.settle())

	possible := []event{growTopic, recreateTopic}
	if a.Listener != mirrorMaker { // its members are the streams of one process
		possible = append(possible, join, leave)
	}
	if a.Filter != "static" {
		possible = append(possible, createTopics)
	}
	random.Shuffle(len(possible), func(i, j int) { possible[i], possible[j] = possible[j], possible[i] })
	a.Events = possible[:3]
	if i := slices.Index(a.Events, recreateTopic); i >= 0 && a.Listener == lookup && len(a.Partitions) == 1 {
		a.Events[i] = possible[3] // the listener would fail on Kafka too
	}
	if a.Listener == failingRelease || a.Listener == failingStart {
		a.Events[random.IntN(len(a.Events))] = listenersFail
	}
	if a.Listener == mirrorMaker {
		return a
	}
	a.Unequal = a.Delay > 0 && random.IntN(3) > 0
	a.Together = !a.Waiter && random.IntN(3) == 0
	if a.Together {
		a.Events = append(a.Events, joinTogether)
	}
	if !a.Waiter && random.IntN(2) == 0 {
		a.Events = append(a.Events, modernJoin, oneOf(random, join, leave), modernLeave, join, modernLeave)
		if len(a.Partitions) > 1 && a.Listener != lookup { // two topics that it can join by partition number
			a.Partitions[1], a.Streams[1] = a.Partitions[0], a.Streams[0]
			if slices.Contains(a.Events, growTopic) {
				a.Partitions[1]++
			}
		}
	}
	return a
}

// settle is how long an event is observed. It fits a rebalance with one retry, plus extraPause.
func (a application) settle() time.Duration { return 6*time.Second + 2*a.Delay }

// group is also the prefix of the application's topics. Any 26 consecutive seeds differ in the first
// letter, so that a blacklist can exclude the others without lookahead.
func (a application) group() string { return fmt.Sprintf("%c%d", 'a'+rune(a.Seed%26), a.Seed) }

func (a application) String() string {
	traits := []string{a.Version, a.Assignor, a.Filter, fmt.Sprint("partitions ", a.Partitions), fmt.Sprint("streams ", a.Streams),
		fmt.Sprint(a.Members, " members"), a.Storage, a.Commit + " commit", a.Reset, a.Listener}
	if a.Delay > 0 {
		traits[len(traits)-1] += " " + a.Delay.String()
	}
	if a.Forbidden != "" {
		traits = append(traits, a.Forbidden+" topic")
	}
	if a.Unequal {
		traits = append(traits, "unequal listeners")
	}
	if a.Together {
		traits = append(traits, "simultaneous start")
	}
	if slices.Contains(a.Events, modernJoin) {
		traits = append(traits, "KafkaConsumers")
	}
	if a.Waiter {
		traits = append(traits, "waiting member")
	}
	return strings.Join(slices.DeleteFunc(traits, func(s string) bool { return s == "" }), ", ")
}

// skipped counts the records that nobody received, up to the last one that somebody did.
func (t *trace) skipped() (skipped int) {
	received, ends := map[delivery]bool{}, map[stream]int64{}
	for _, d := range t.Deliveries {
		received[delivery{stream: d.stream, Offset: d.Offset}], ends[d.stream] = true, max(ends[d.stream], d.Offset+1)
	}
	for _, end := range ends {
		skipped += int(end)
	}
	return skipped - len(received)
}

// longestPause returns the longest pause of any partition in a window. The systems assign differently,
// so pauses cannot be compared by partition.
func (t *trace) longestPause(reader string, w window) (longest time.Duration) {
	outcomes := t.outcomes()
	for _, p := range w.Written {
		longest = max(longest, outcomes[stream{reader, p}].pause(w))
	}
	return longest
}

// duplicates counts the records that arrived in a window and had arrived before.
func (t *trace) duplicates(w window) (n int) {
	seen := map[delivery]bool{}
	for _, d := range t.Deliveries {
		record := delivery{stream: d.stream, Offset: d.Offset}
		if seen[record] && d.At >= w.From && d.At < w.To {
			n++
		}
		seen[record] = true
	}
	return n
}

func (t *trace) allDuplicates() int { return t.duplicates(window{To: math.MaxInt64}) }

// splitNumbers returns the partition numbers that range keeps on one member, and that different members
// were reading at the end of a window.
func (a application) splitNumbers(t *trace, w window) (split []int32) {
	if a.Assignor != "range" {
		return nil
	}
	readers, sizes := map[partition]int{}, map[string]int{}
	for _, d := range t.Deliveries {
		if d.At > w.To-time.Second && d.At < w.To {
			readers[d.partition] = d.Member
		}
	}
	for _, p := range w.Written {
		sizes[p.Topic]++
	}
	type bundle struct {
		size, streams int
		number        int32
	}
	first := map[bundle]int{}
	for _, p := range w.Written {
		var index int
		_, err := fmt.Sscanf(p.Topic, a.group()+"-%d", &index)
		member, read := readers[p]
		if err != nil || !read { // the topic that is created later has other subscribers
			continue
		}
		b := bundle{sizes[p.Topic], a.Streams[index], p.Number}
		if other, known := first[b]; known && other != member {
			split = append(split, p.Number)
		}
		first[b] = member
	}
	return split
}

// largestShare returns the most partitions that one member was reading at the end of a window.
func (t *trace) largestShare(w window) (largest int) {
	shares := map[int]map[partition]bool{}
	for _, d := range t.Deliveries {
		if d.At <= w.To-time.Second || d.At >= w.To {
			continue
		}
		if shares[d.Member] == nil {
			shares[d.Member] = map[partition]bool{}
		}
		shares[d.Member][d.partition] = true
		largest = max(largest, len(shares[d.Member]))
	}
	return largest
}

// isSteady reports whether every partition was being read at the end of a window.
func (t *trace) isSteady(w window) bool {
	return !slices.ContainsFunc(w.Written, func(p partition) bool {
		return !slices.ContainsFunc(t.Deliveries, func(d delivery) bool { return d.partition == p && d.At > w.To-time.Second && d.At < w.To })
	})
}

const defaultSessionTimeout = 6 * time.Second

// modernHeartbeat is a KafkaConsumer's default interval, after which it learns of a rebalance.
const modernHeartbeat = 3 * time.Second

// rebalancesAfterExpiry is how many rebalances in a row a JVM consumer queues for itself when it finds its
// session expired. On either system, a race decides whether it reads between them.
const rebalancesAfterExpiry = 3

// allowedPause returns the longest pause that barnabas may have in a window. On Kafka the two kinds of
// member both read every record, so a mixed group never pauses there. With one owner per partition, a
// handover takes a listener's delay and a heartbeat.
func (a application) allowedPause(w window, onKafka time.Duration) time.Duration {
	if w.Mixed {
		onKafka = max(onKafka, a.Delay+modernHeartbeat)
	}
	if w.Event == freeze { // the frozen members may have had no partitions on Kafka
		onKafka = max(onKafka, a.Delay+defaultSessionTimeout, rebalancesAfterExpiry*a.Delay)
	}
	// The first two topics of equal size cost a second rebalance, in which the members show their assignor.
	sizesDiffer := len(slices.Compact(slices.Sorted(slices.Values(a.Partitions)))) == len(a.Partitions)
	if sizesDiffer && (w.Event == createTopics || w.Event == growTopic) {
		onKafka += a.Delay
	}
	return onKafka + extraPause
}

// applicationsHeader begins the Markdown table whose rows application.compare returns.
const applicationsHeader = "| Seed | Application | Longest pause of each event (s) | Skipped | Duplicates | Failed starts |\n|---:|---|---|---:|---:|---:|\n"

// compare returns an application's row of the report, and what barnabas did worse. The failures in its
// traces are members that did not start.
func (a application) compare(traces [2]*trace) (row string, violations []string) {
	theirs, ours := traces[kafka], traces[barnabas]
	var pauses []string
	for i, w := range ours.Windows {
		want, got := theirs.longestPause(a.group(), theirs.Windows[i]), ours.longestPause(a.group(), w)
		pauses = append(pauses, fmt.Sprintf("%.1f / %.1f", want.Seconds(), got.Seconds()))
		if got > a.allowedPause(w, want) {
			violations = append(violations, fmt.Sprintf("paused %.1f s after step %d (%s); on Kafka %.1f s", got.Seconds(), i, w.Event, want.Seconds()))
		}
		// What a rebalance repeats depends on the time since the last commit. What a woken member repeats
		// depends on a race, so that counts only in the total of all applications.
		uncommitted := len(w.Written) * int(commitEvery/produceEvery)
		if want, got := theirs.duplicates(theirs.Windows[i]), ours.duplicates(w); got > want+uncommitted && w.Event != freeze {
			violations = append(violations, fmt.Sprintf("repeated %d records after step %d (%s); on Kafka %d", got, i, w.Event, want))
		}
		// Shares are comparable only once Kafka's rebalance is over. They may differ by rounding.
		if want, got := theirs.largestShare(theirs.Windows[i]), ours.largestShare(w); got > want+1 && theirs.isSteady(theirs.Windows[i]) {
			violations = append(violations, fmt.Sprintf("gave one member %d partitions after step %d (%s); on Kafka at most %d", got, i, w.Event, want))
		}
		if split := a.splitNumbers(ours, w); len(split) > 0 {
			violations = append(violations, fmt.Sprintf("split the partition numbers %v between members after step %d (%s)", split, i, w.Event))
		}
	}
	for _, commit := range ours.LostCommits {
		violations = append(violations, "lost an acknowledged commit: "+commit)
	}
	if ours.skipped() > theirs.skipped() {
		violations = append(violations, fmt.Sprintf("skipped %d records; on Kafka %d", ours.skipped(), theirs.skipped()))
	}
	for _, f := range ours.Failures {
		if !slices.ContainsFunc(theirs.Failures, func(g failure) bool { return g.Reader == f.Reader }) {
			violations = append(violations, f.Reader+" did not start")
		}
	}
	if len(theirs.Deliveries) == 0 {
		violations = append(violations, "it read nothing on Kafka, so the comparison proves nothing")
	}
	return fmt.Sprintf("| %d | %v | %s | %d / %d | %d / %d | %d / %d |\n", a.Seed, a, strings.Join(pauses, ", "), theirs.skipped(), ours.skipped(),
		theirs.allDuplicates(), ours.allDuplicates(), len(theirs.Failures), len(ours.Failures)), violations
}

func TestFirstApplicationsCoverEveryTrait(t *testing.T) {
	var all strings.Builder
	for seed := range uint64(20) {
		a := drawApplication(seed + 1)
		fmt.Fprintln(&all, a, a.Events)
	}
	for _, trait := range slices.Concat(listeners, versions, []string{"range", "roundrobin", "static", "whitelist", "blacklist", "zookeeper",
		"kafka", "dual", "auto commit", "timer commit", "listener commit", "smallest", "largest", "hidden", "describable", "waiting member",
		"unequal listeners", "simultaneous start", "partitions [1 1 1 1", string(joinTogether), string(modernJoin), string(modernLeave),
		string(join), string(leave), string(growTopic), string(createTopics), string(recreateTopic), string(listenersFail)}) {
		if !strings.Contains(all.String(), trait) {
			t.Errorf("no application has %q:\n%s", trait, &all)
		}
	}
}

func TestApplicationsFindEachRegression(t *testing.T) {
	a := application{Assignor: "range", Streams: []int{1, 1}}
	p, twin := partition{a.group() + "-0", 0}, partition{a.group() + "-1", 0}
	baseline := func() *trace {
		tr := &trace{Windows: []window{{To: 10 * time.Second, Written: []partition{p}}}, Failures: []failure{{Reader: "member 1"}}}
		for n := range int64(50) {
			tr.Deliveries = append(tr.Deliveries, delivery{stream: stream{a.group(), p}, Offset: n, At: time.Duration(n) * produceEvery})
		}
		return tr
	}
	for want, edit := range map[string]func(*trace){
		"":                     func(tr *trace) { tr.Deliveries = append(tr.Deliveries, tr.Deliveries[49]) },
		"paused 4.2 s":         func(tr *trace) { tr.Deliveries = tr.Deliveries[:30] },
		"paused 10.0 s":        func(tr *trace) { tr.Deliveries = nil },
		"skipped 1 records":    func(tr *trace) { tr.Deliveries[49].Offset++ },
		"skipped 2 records":    func(tr *trace) { tr.Deliveries = tr.Deliveries[2:] },
		"repeated 6 records":   func(tr *trace) { tr.Deliveries = append(tr.Deliveries, tr.Deliveries[44:]...) },
		"lost an acknowledged": func(tr *trace) { tr.LostCommits = []string{"t-0"} },
		"split the partition numbers [0]": func(tr *trace) {
			tr.Windows[0].Written = []partition{p, twin}
			for _, d := range tr.Deliveries {
				d.partition, d.Member = twin, 1
				tr.Deliveries = append(tr.Deliveries, d)
			}
		},
		"gave one member 3 partitions": func(tr *trace) {
			for _, d := range tr.Deliveries {
				for d.Number = 1; d.Number < 3; d.Number++ {
					tr.Deliveries = append(tr.Deliveries, d)
				}
			}
		},
		"member 2 did not start": func(tr *trace) { tr.Failures[0].Reader = "member 2" },
	} {
		ours := baseline()
		edit(ours)
		row, violations := a.compare([2]*trace{baseline(), ours})
		if got := strings.Join(violations, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q\n%s%s", got, want, applicationsHeader, row)
		}
	}
}
