package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// fill produces the given number of records to each partition.
func (a *app) fill(counts ...int) {
	a.t.Helper()
	err := a.producer().ProduceSync(a.ctx, a.batch(counts...)...).FirstErr()
	if err != nil {
		a.t.Fatal(err)
	}
}

// consume returns a member that has read and committed n records.
func (a *app) consume(n int, opts ...kgo.Opt) *kgo.Client {
	a.t.Helper()
	member := a.member("a", append(opts, kgo.DisableAutoCommit())...)
	for n > 0 {
		n -= member.PollRecords(a.ctx, n).NumRecords()
	}
	fixture.Retry(a.t, member.CommitUncommittedOffsets)
	return member
}

// commit commits in partition 0 without being a member.
func (a *app) commit(offset int64) {
	commitAt(a.t, admin(a.t, a.c.Brokers()), a.name, a.name, map[int32]int64{0: offset}, "")
}

// trim deletes the records of partition 0 below an offset.
func (a *app) trim(below int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(a.name, 0, below, -1)
	fixture.Retry(a.t, func(ctx context.Context) error {
		got, err := admin(a.t, a.c.Brokers()).DeleteRecords(ctx, offsets)
		if err != nil {
			return err
		}
		return got.Error()
	})
}

// znode creates a znode below the group's, and its parents.
func (a *app) znode(conn *zk.Conn, path, data string, flags int32) {
	path = "/consumers/" + a.name + path
	for i := len("/consumers/"); i < len(path); i++ {
		if path[i] == '/' {
			createNode(a.t, conn, path[:i], nil, 0)
		}
	}
	createNode(a.t, conn, path, []byte(data), flags)
}

// register makes a ZooKeeper-based consumer that never fetches.
func (a *app) register(conn *zk.Conn) {
	a.znode(conn, "/ids/m", fmt.Sprintf(`{"version":1,"subscription":{%q:1},"pattern":"static","timestamp":"1"}`, a.name), zk.FlagEphemeral)
}

func (a *app) separateSides() {
	a.run("config", "set", "group", a.name, "legacy.sides=separate", "-b", a.c.Bootstrap())
}

// series returns the values of a metric for the group, on all running nodes.
func (a *app) series(metric string) (values []float64) { return a.seriesOf(metric, "") }

// seriesOf is series for those that contain the label side.
func (a *app) seriesOf(metric, side string) (values []float64) {
	for _, n := range a.c.Nodes {
		if !n.Alive() {
			continue
		}
		for _, line := range fixture.Scrape(a.t, n.Admin, metric) {
			if strings.Contains(line, fmt.Sprintf("consumergroup=%q", a.name)) && strings.Contains(line, side) {
				value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
				if err != nil {
					a.t.Fatal(err)
				}
				values = append(values, value)
			}
		}
	}
	return values
}

// sum returns the sum of a metric for the group as text, or "unknown" if it has no series.
func (a *app) sum(metric string) string { return sumOf(a.series(metric)) }

func sumOf(values []float64) string {
	total := 0.0
	for _, value := range values {
		total += value
	}
	if len(values) == 0 {
		return "unknown"
	}
	return fmt.Sprint(total)
}

// wantLag checks a group with one side in use, wherever its lag is shown.
func (a *app) wantLag(want lag.Total) {
	a.t.Helper()
	address := a.c.Node(1).Admin
	number, first := want.Format(display.Thousands), a.c.Node(1).Kafka
	check := func(where, text, pattern string, notes []string) {
		a.t.Helper()
		if !regexp.MustCompile(pattern).MatchString(text) {
			a.t.Errorf("%s: %s lacks %s:\n%s", a.name, where, pattern, text)
		}
		for _, note := range notes {
			if !strings.Contains(text, note) {
				a.t.Errorf("%s: %s lacks %q:\n%s", a.name, where, note, text)
			}
		}
	}
	row := regexp.MustCompile(`(?m)^` + a.name + ` .*$`).FindString(a.run("group", "list", "-b", first))
	check("list", row, `  \d+ +`+number+`( |$)`, want.BriefNotes())
	check("describe", a.run("group", "describe", a.name, "-b", first), `, lag `+number+`\n`, want.Notes())
	check("explain", a.run("group", "explain", a.name, "-a", address), `Lag[^:\n]*: `+number+`\b`, want.Notes())
	check("the console's list", fixture.AdminText(a.t, address, "/groups?q="+a.name), `<td class="n">\d+</td>\s*<td class="n">`+number+`[ <]`, want.BriefNotes())
	check("the group's page", fixture.AdminText(a.t, address, "/groups/"+a.name), `Lag</figcaption><p class="value">`+number+`<`, want.Notes())

	type side struct{ Lag *int64 }
	var described []struct {
		side
		ZooKeeperSide *side
	}
	err := json.Unmarshal([]byte(a.run("group", "describe", a.name, "-o", "json", "-b", first)), &described)
	if err != nil {
		a.t.Fatal(err)
	}
	got, label := described[0].Lag, `side="shared"`
	if described[0].ZooKeeperSide != nil {
		got, label = described[0].ZooKeeperSide.Lag, `side="zookeeper"`
	}
	hasOtherNumber := got != nil && *got != want.Records
	if (got == nil) != want.IsUnknown() || hasOtherNumber {
		a.t.Errorf("%s: the JSON has another lag than %s", a.name, number)
	}

	if want.Unmeasured > 0 {
		number = "unknown"
	}
	check("the metric", sumOf(a.seriesOf("barnabas_group_lag_records", label)), `^`+number+`$`, nil)
	for metric, n := range map[string]int64{"barnabas_group_lag_without_commit_records": want.WithoutCommit,
		"barnabas_group_lag_deleted_records": want.Deleted, "barnabas_group_partitions_past_end": int64(want.PastEnd)} {
		if got := strings.Replace(a.sum(metric), "unknown", "0", 1); got != fmt.Sprint(n) {
			a.t.Errorf("%s: %s is %s, want %d", a.name, metric, got, n)
		}
	}
}

func TestEverySurfaceShowsTheSameLag(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		conn := fixture.DialZK(t, fixture.ZKAddrs(c)...)
		atEnd := kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())
		beginAtEnd := func(a *app) *kgo.Client {
			a.fill(300, 300, 300)
			member := a.member("a", atEnd, kgo.DisableAutoCommit())
			a.sleep(20 * time.Second)
			return member
		}
		cases := []struct {
			name     string
			start    func(*app)
			want     lag.Total
			exporter string // kafka_exporter's lag; it has none without a commit
			stalled  string // the lag in the doctor's finding
		}{
			{"stopped", func(a *app) { a.fill(100); a.consume(100).Close(); a.fill(200, 200, 200) },
				lag.Total{Records: 600, WithoutCommit: 400}, "200", ""},
			{"assigning", func(a *app) { a.fill(10, 300, 300); a.commit(7) }, lag.Total{Records: 3, Omitted: 600}, "3", ""},
			{"at-the-end", func(a *app) { beginAtEnd(a) }, lag.Total{}, "unknown", ""},
			{"began-late", func(a *app) {
				member := beginAtEnd(a)
				a.fill(1)
				member.PollRecords(a.ctx, 1)
				fixture.Retry(t, member.CommitUncommittedOffsets)
				member.Close()
				a.fill(0, 5)
			}, lag.Total{Records: 5, WithoutCommit: 5}, "0", ""},
			{"trimmed", func(a *app) { a.fill(100); a.commit(10); a.trim(70) }, lag.Total{Records: 30, Deleted: 60}, "90", ""},
			{"ahead", func(a *app) { a.fill(100); a.commit(500) }, lag.Total{PastEnd: 1}, "0", ""},
			{"moved-on", func(a *app) {
				harness.CreateTopic(t, c.Brokers(), "empty", 1, 1, nil)
				a.fill(100)
				a.commit(60)
				harness.Client(t, c.Brokers(), kgo.ConsumerGroup(a.name), kgo.ConsumeTopics("empty"))
			}, lag.Total{Records: 40, Unsubscribed: 40}, "40", ""},
			{"uncommitted", func(a *app) { a.fill(800); a.register(conn) }, lag.Total{Records: 800, WithoutCommit: 800}, "unknown", "800"},
			{"separate-new", func(a *app) { a.separateSides(); a.fill(800); a.register(conn) },
				lag.Total{Records: 800, WithoutCommit: 800}, "unknown", "800"},
			{"separate-job", func(a *app) { a.separateSides(); a.fill(100); a.znode(conn, "/offsets/"+a.name+"/0", "45", 0) },
				lag.Total{Records: 55}, "55", ""},
			{"separate-in-kafka", func(a *app) {
				a.separateSides()
				a.fill(100)
				a.commit(80)
				a.register(conn)
			}, lag.Total{Records: 20}, "20", "20"},
		}
		var apps []*app
		for _, tc := range cases {
			apps = append(apps, startApp(t, c, tc.name, 3))
			tc.start(apps[len(apps)-1])
		}
		time.Sleep(90 * time.Second) // for the stall check
		doctor, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", c.Node(1).Admin)
		for i, tc := range cases {
			apps[i].wantLag(tc.want)
			for _, metric := range []string{"kafka_consumergroup_lag", "kafka_consumergroup_lag_sum"} {
				if got := apps[i].sum(metric); got != tc.exporter {
					t.Errorf("%s: %s is %s, want %s", tc.name, metric, got, tc.exporter)
				}
			}
			if finding := tc.name + "-0 (lag " + tc.stalled; strings.Contains(doctor, finding) != (tc.stalled != "") {
				t.Errorf("%s: the doctor says:\n%s", tc.name, doctor)
			}
		}
	})
}

func TestLagWithoutALeaderIsNotZero(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		some, all := startApp(t, c, "some", 3), startApp(t, c, "all", 3)
		lost := c.Node(2)
		if harness.Controller(t, c.Brokers()) == 2 {
			lost = c.Node(3)
		}
		some.fill(10, 10, 10)
		commitAt(t, admin(t, c.Brokers()), "some", "some", map[int32]int64{0: 3, 1: 3, 2: 3}, "")
		for n, leader := range harness.Leaders(t, c.Brokers(), "all") {
			if c.Node(int(leader)) == lost {
				commitAt(t, admin(t, c.Brokers()), "all", "all", map[int32]int64{n: 0}, "")
			}
		}
		some.wantLag(lag.Total{Records: 21})
		lost.Kill()
		time.Sleep(30 * time.Second)
		some.wantLag(lag.Total{Records: 14, Unmeasured: 1})
		all.wantLag(lag.Total{Unmeasured: 1})
	})
}
