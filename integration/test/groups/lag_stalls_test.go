package groups

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The command and the console name the same cause for a frozen consumer. Without a quorum, neither invents a lag.
func TestFrozenConsumerIsExplainedUntilTheQuorumIsLost(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		a := startApp(t, c, "g", 1)
		a.write(1)
		member, begun := a.member("a"), time.Now()
		a.running.Go(func() {
			for time.Since(begun) < 30*time.Second {
				member.PollFetches(a.ctx)
			}
		})
		time.Sleep(110 * time.Second)
		leader, _, err := member.PartitionLeader("g", 0)
		if err != nil {
			t.Fatal(err)
		}
		survivor := c.Node(int(leader)%3 + 1)
		outputs := func() (command, page string) {
			client := http.Client{Transport: &http.Transport{DialContext: harness.Dial, DisableKeepAlives: true}}
			resp, err := client.Get("http://" + survivor.Admin + "/groups/g?lag")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			return a.run("group", "explain", "g", "-a", survivor.Admin), string(body)
		}
		command, page := outputs()
		fixture.WantContains(t, command, "stalled: Member g-a-", "has stalled in g-0 at offset")
		fixture.WantContains(t, page, "<code>stalled</code>", "has stalled in g-0 at offset")

		a.stop()
		for _, n := range c.Nodes {
			if n != survivor {
				n.Kill()
			}
		}
		time.Sleep(15 * time.Second)
		command, page = outputs()
		fixture.WantContains(t, command, "Lag: unknown", "unproven: This node knows no controller")
		fixture.WantContains(t, page, "Lag: unknown", "<code>barnabas cluster doctor</code>")
		if strings.Contains(page, "`") {
			t.Error(page)
		}
	})
}

// The group's page, the list of groups, `group explain`, the doctor and the metric agree on which groups are stalled.
func TestEveryPageGivesTheSameVerdict(t *testing.T) {
	// work starts a member that commits after each poll, as long as commits returns true.
	work := func(a *app, perRecord time.Duration, commits func() bool) *kgo.Client {
		member := a.member("a", kgo.DisableAutoCommit())
		a.running.Go(func() {
			for a.sleep(time.Duration(member.PollRecords(a.ctx, 500).NumRecords())*perRecord + time.Second) {
				if commits() {
					_ = member.CommitUncommittedOffsets(a.ctx) // it fails when the test ends
				}
			}
		})
		return member
	}
	always := func() bool { return true }
	cases := []struct {
		name       string
		partitions int32
		start      func(*app)
		cause      string
		stalls     int
	}{
		{"frozen", 1, func(a *app) { a.member("a", kgo.SessionTimeout(5*time.Minute)); a.write(1) }, "stalled", 1},
		{"hung", 1, func(a *app) {
			begun := time.Now()
			a.write(1)
			work(a, 0, func() bool { return time.Since(begun) < time.Minute })
		}, "stalled", 1},
		{"paused", 4, func(a *app) {
			a.write(1, 1, 1, 1)
			member := work(a, 0, always)
			a.running.Go(func() {
				a.sleep(time.Minute)
				member.PauseFetchPartitions(map[string][]int32{a.name: {0}})
			})
		}, "stalled", 1},
		{"slow", 1, func(a *app) { a.write(5); work(a, 550*time.Millisecond, always) }, "too-slow", 0},
		{"healthy", 1, func(a *app) { a.write(1); work(a, 0, always) }, "keeps-up", 0},
	}
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		var apps []*app
		for _, tc := range cases {
			apps = append(apps, startApp(t, c, tc.name, tc.partitions))
		}
		stalls := 0
		for i, tc := range cases {
			tc.start(apps[i])
			defer apps[i].stop()
			stalls += tc.stalls
		}
		time.Sleep(4 * time.Minute)
		admin := c.Node(1).Admin
		for i, tc := range cases {
			doctor, _ := fixture.RunCLI(t, "", "cluster", "doctor", "-a", admin) // its warnings may make it fail
			fixture.WantContains(t, doctor, "Group frozen")
			const state = `"state care">Stalled`
			for where, isStalled := range map[string]bool{
				"the page":   strings.Contains(fixture.AdminText(t, admin, "/groups/"+tc.name), state),
				"the list":   strings.Contains(fixture.AdminText(t, admin, "/groups?q="+tc.name), state),
				"the doctor": strings.Contains(doctor, "Group "+tc.name),
			} {
				if isStalled != (tc.stalls > 0) {
					t.Errorf("%s: %s says that it is stalled: %v", tc.name, where, isStalled)
				}
			}
			if report, causes := apps[i].explain(); causes != tc.cause {
				t.Errorf("%s: want %s, got %v", tc.name, tc.cause, report.Findings)
			}
			wantStalledPartitions(t, c, stalls)
		}
	})
}
