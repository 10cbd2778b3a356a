//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// shortSessions starts a cluster whose KIP-848 session timeout is 6 s, like that of the classic
// test members.
func shortSessions(t *testing.T) fixture.Target {
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"group.consumer.session.timeout.ms": "6000"}})
	return fixture.Target{Cluster: c, Brokers: c.Brokers(), Bootstrap: c.Bootstrap(), ZooKeeper: c.ZooKeeper(), Replicas: 3}
}

// TestTakeoverWithEveryKIP848Client repeats TestTakeoverWithEveryClient for the consumer protocol.
func TestTakeoverWithEveryKIP848Client(t *testing.T) {
	t.Parallel()
	membersOn(t, shortSessions(t), consumers.KIP848Clients())
}

// rollingGroup is a group whose members are replaced one by one.
type rollingGroup struct {
	t      *testing.T
	to     fixture.Target
	client *kgo.Client
	admin  *kadm.Client
	g      *consumers.Group
	alive  []*consumers.Member
	n      int

	written int // records per partition
}

// replace adds a member and then stops the oldest. It produces during both rebalances and waits for
// each to finish.
func (r *rollingGroup) replace(d consumers.Client) {
	r.t.Helper()
	r.n++
	m := d.Start(r.t, r.to, r.g.ID, r.g.ID, fmt.Sprintf("m%d", r.n))
	r.g.Members = append(r.g.Members, m)
	r.alive = append(r.alive, m)
	r.send()
	r.awaitAssigned()
	old := r.alive[0]
	r.alive = r.alive[1:]
	old.Killed = true
	if err := old.Stop(time.Minute); err != nil {
		r.t.Logf("%s: %v", old.ID, err)
	}
	r.send()
	r.awaitAssigned()
}

func (r *rollingGroup) send() {
	r.t.Helper()
	fixture.Fill(r.t, r.to.Brokers, r.g.ID, r.written, r.written+fixture.PerPartition/2)
	r.written += fixture.PerPartition / 2
}

func (r *rollingGroup) awaitAssigned() {
	r.t.Helper()
	testtool.Eventually(r.t, fixture.StepTimeout, func() error {
		for _, m := range r.alive {
			if !m.Alive() {
				r.t.Fatalf("%s has ended:\n%s", m.ID, m.Tail(30))
			}
		}
		held, kind, err := r.holders()
		if err != nil {
			return err
		}
		var names []string
		for _, n := range held {
			if !slices.Contains(names, n) {
				names = append(names, n)
			}
		}
		if len(held) != fixture.Partitions || len(names) != len(r.alive) {
			return fmt.Errorf("%s group: %d partitions are held, by %d members of %d", kind, len(held), len(names), len(r.alive))
		}
		return nil
	})
}

func (r *rollingGroup) holders() (held map[int32]string, kind string, err error) {
	if kind, err = r.kind(); err != nil {
		return nil, "", err
	}
	held, err = consumers.AssignedOwners(r.admin, r.g.ID, r.g.ID, kind == "consumer")
	return held, kind, err
}

func (r *rollingGroup) kind() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req := kmsg.NewPtrListGroupsRequest()
	for _, shard := range r.client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return "", shard.Err
		}
		for _, g := range shard.Resp.(*kmsg.ListGroupsResponse).Groups {
			if g.Group == r.g.ID {
				return g.GroupType, nil
			}
		}
	}
	return "", fmt.Errorf("%s is not listed", r.g.ID)
}

func (r *rollingGroup) wantType(kind string) {
	r.t.Helper()
	if got, err := r.kind(); err != nil || got != kind {
		r.t.Fatalf("the group is %q, want %s (%v)", got, kind, err)
	}
}

// Java 4.4 members migrate one by one from the classic to the consumer protocol and back, under
// load. Every record arrives, and at each step the group has the type that it would have in Kafka.
func TestGroupRollsToConsumersAndBack(t *testing.T) {
	t.Parallel()
	to := shortSessions(t)
	r := &rollingGroup{t: t, to: to, client: harness.Client(t, to.Brokers), g: &consumers.Group{ID: "rolled"}}
	r.admin = kadm.NewClient(r.client)
	harness.CreateTopic(t, to.Brokers, r.g.ID, fixture.Partitions, to.Replicas, nil)
	r.send()
	classic, consumer := consumers.Java44("classic"), consumers.Java44("consumer")
	for range 2 {
		r.n++
		m := classic.Start(t, to, r.g.ID, r.g.ID, fmt.Sprintf("m%d", r.n))
		r.g.Members, r.alive = append(r.g.Members, m), append(r.alive, m)
	}
	r.awaitAssigned()
	r.wantType("classic")
	step := func(d consumers.Client, kind string) {
		t.Helper()
		begun := time.Now()
		r.replace(d)
		r.wantType(kind)
		t.Logf("%s member in, group is %s: %v", d.Name, kind, time.Since(begun).Round(time.Millisecond))
	}
	step(consumer, "consumer")
	step(consumer, "consumer")
	r.verifyTools("consumer")
	step(classic, "consumer")
	step(classic, "classic")
	r.verifyTools("classic")
	begun := time.Now()
	testtool.Eventually(t, fixture.StepTimeout, func() error { return r.g.CheckReceived(t, 0, int64(r.written), r.g.Members...) })
	t.Logf("all read after %v", time.Since(begun).Round(time.Millisecond))
	testtool.Eventually(t, fixture.StepTimeout, func() error { return r.g.CheckCommitted(r.admin, int64(r.written)) })
	t.Logf("all committed after %v", time.Since(begun).Round(time.Millisecond))
	again, seen := 0, map[consumers.Position]bool{}
	for _, m := range r.g.Members {
		records, others := m.Received(t)
		for _, s := range records {
			if seen[s] {
				again++
			}
			seen[s] = true
		}
		if len(others) > 0 {
			t.Logf("%s: %v", m.ID, tail(others, 4))
		}
	}
	t.Logf("%d records, %d of them more than once", len(seen), again)
}

// verifyTools checks that kafka-consumer-groups 1.1.1 and 4.4 describe the group, and that 4.4
// lists it with the given type.
func (r *rollingGroup) verifyTools(kind string) {
	r.t.Helper()
	for _, tool := range []testtool.Tool{testtool.Kafka44, testtool.Kafka111} {
		class := "kafka.admin.ConsumerGroupCommand"
		if tool == testtool.Kafka44 {
			class = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
		}
		out := harness.Tool(r.t, tool, class, "", "--bootstrap-server", r.to.Bootstrap, "--describe", "--group", r.g.ID)
		if strings.Count(out, r.g.ID) < fixture.Partitions {
			r.t.Errorf("%s describes\n%s", tool, out)
		}
	}
	out := harness.Tool(r.t, testtool.Kafka44, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "", "--bootstrap-server", r.to.Bootstrap, "--list",
		"--type", kind, "--state", "stable")
	if !strings.Contains(out, r.g.ID) {
		r.t.Errorf("listed as %s\n%s", kind, out)
	}
}
