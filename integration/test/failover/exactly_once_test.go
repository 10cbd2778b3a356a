package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// copying is an exactly-once pipeline: copiers consume one topic and produce to another in
// transactions, while a read_committed consumer reads the result.
type copying struct {
	t       *testing.T
	to      fixture.Target
	from    string // also the name of the copiers' group
	into    string
	copiers []*consumers.Member
	reader  *harness.CommittedReader
}

const copySuffix = "-copy" // appended to the source topic's name

func startCopying(t *testing.T, to fixture.Target, from string) *copying {
	t.Helper()
	c := &copying{t: t, to: to, from: from, into: from + copySuffix}
	harness.CreateTopic(t, to.Brokers, c.into, fixture.Partitions, to.Replicas, nil)
	c.reader = harness.ReadCommitted(t, to.Brokers, c.into, "reader")
	return c
}

// copierTimeout is the copiers' transaction timeout.
const copierTimeout = 10 * time.Second

// goCopier is the copier of package member; shape, when given, edits its options.
func goCopier(kind string, shape func(*member.Options)) consumers.Client {
	return consumers.GoClient(kind, kind, false, func(o *member.Options) {
		o.Into, o.Transaction = o.Topic+copySuffix, copierTimeout
		if shape != nil {
			shape(o)
		}
	})
}

// start starts a copier. One that is given the name of another fences it.
func (c *copying) start(d consumers.Client, name string) *consumers.Member {
	c.t.Helper()
	m := d.Start(c.t, c.to, c.from, c.from, name)
	c.copiers = append(c.copiers, m)
	return m
}

func (c *copying) kill(m *consumers.Member) {
	m.Killed = true
	m.Kill()
}

// events returns the messages of a copier's events of a kind.
func (c *copying) events(m *consumers.Member, event string) (messages []string) {
	c.t.Helper()
	_, lines := m.Received(c.t)
	for _, line := range lines {
		var e struct{ Event, Message string }
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			c.t.Fatalf("%s: %q: %v", m.ID, line, err)
		}
		if e.Event == event {
			messages = append(messages, e.Message)
		}
	}
	return messages
}

func (c *copying) await(m *consumers.Member, event string) string {
	c.t.Helper()
	var said []string
	testtool.Eventually(c.t, fixture.StepTimeout, func() error {
		said = c.events(m, event)
		if len(said) == 0 {
			return fmt.Errorf("%s has said nothing of %q yet", m.ID, event)
		}
		return nil
	})
	return said[0]
}

// verify waits for the copy to finish and stops the copiers. It compares the source with what the
// continuous reader and a new reader received.
func (c *copying) verify(source []check.Record) {
	c.t.Helper()
	c.reader.Await(c.t, len(source))
	outcomes := map[string]check.Outcome{}
	for _, m := range c.copiers {
		if !m.Killed {
			_ = m.Stdin.Close() // WaitFor reports an early exit
			if err := m.WaitFor(time.Minute); err != nil {
				c.t.Errorf("copier %s: %v", m.ID, err)
			}
		}
		asked, aborted, committed := c.events(m, member.Asked), c.events(m, member.Aborted), c.events(m, member.Committed)
		for _, transaction := range asked {
			outcomes[transaction] = check.Asked
		}
		for _, transaction := range aborted {
			outcomes[transaction] = check.Aborted
		}
		for _, transaction := range committed {
			outcomes[transaction] = check.Committed
		}
		c.t.Logf("%s: %d transactions committed, %d aborted; restarted after %q", m.Name, len(committed), len(aborted), c.events(m, "failed"))
	}
	late := harness.ReadCommitted(c.t, c.to.Brokers, c.into, "late reader")
	var faults []check.Fault
	for _, r := range []*harness.CommittedReader{c.reader, late} {
		r.AwaitEnd(c.t)
		reads := r.Reads()
		faults = slices.Concat(faults, check.NoAborted(reads, outcomes), check.Whole(reads, outcomes), check.ExactCopy(source, reads))
	}
	c.t.Logf("%d records copied", len(source))
	for _, f := range faults[:min(len(faults), 20)] {
		c.t.Errorf("%v, the first of %d faults", f, len(faults))
	}
}

// TestCopiersUnderFaults kills copiers, partition leaders and the Raft leader, which decides
// transactions, in the middle of their work. Each record is in the copy once, and a reader never
// sees what a transaction has not committed.
func TestCopiersUnderFaults(t *testing.T) {
	harness.Run(t, func(t *testing.T) { copyUnderFaults(t, goCopier("copier", nil)) })
}

// copyUnderFaults runs the given copier beside two of franz-go.
func copyUnderFaults(t *testing.T, third consumers.Client) {
	l := underLoad(t, harness.Options{})
	r := check.Rand(t)
	rounds := 3
	if fixture.Long() {
		rounds = 15
	}
	c := startCopying(t, fixture.Target{Cluster: l.Cluster, Brokers: l.Brokers(), Bootstrap: l.Bootstrap(), Replicas: 3}, l.topic)
	dialects := []consumers.Client{goCopier("copier", nil), goCopier("copier", nil), third}
	var working []*consumers.Member
	for i, d := range dialects {
		working = append(working, c.start(d, string(rune('a'+i))))
	}
	for _, m := range working {
		c.await(m, member.Committed)
	}
	for round := range rounds {
		victim, again := r.IntN(len(working)), r.IntN(3) > 0
		n := l.leader(round%2 == 0)
		l.producer.AwaitAcks(t, 1+r.IntN(20)) // randomize the timing of the fault
		l.lose(n, fmt.Sprintf("round %d: SIGKILL of node %d and of copier %s, which comes back by its name: %v", round, n.ID, working[victim].ID, again), func() {
			before, after := n.Kill, func() { c.kill(working[victim]) }
			if r.IntN(2) == 0 {
				before, after = after, before
			}
			before()
			time.Sleep(time.Duration(r.IntN(50)) * time.Millisecond) // randomize the gap between the kills
			after()
		}, n.Start)
		name := working[victim].ID
		if !again { // its transaction is left to the timeout
			name = fmt.Sprintf("%s-%d", name[:1], round)
		}
		working[victim] = c.start(dialects[victim], name)
		c.await(working[victim], member.Committed)
	}
	l.verify()
	c.verify(harness.ReadAll(t, l.Brokers(), l.topic, "source"))
}

// TestZombieCopier freezes a copier in the middle of its transaction until others have done its
// work. When it thaws, what it wants to commit is refused.
func TestZombieCopier(t *testing.T) {
	for _, test := range []struct {
		freeze string
		answer string // the event that reports the rejection
		codes  []string
	}{
		// It was removed from the group: ILLEGAL_GENERATION or UNKNOWN_MEMBER_ID.
		{member.BeforeOffsets, "offsets", []string{"22", "25"}},
		// Its next process has taken its transactional id: INVALID_PRODUCER_EPOCH or PRODUCER_FENCED.
		{member.BeforeEnd, "end", []string{"47", "90"}},
	} {
		t.Run(test.freeze, func(t *testing.T) {
			fixture.RunOnTarget(t, func(t *testing.T, to fixture.Target) {
				admin := kadm.NewClient(harness.Client(t, to.Brokers))
				topic := strings.ReplaceAll(test.freeze, " ", "-")
				harness.CreateTopic(t, to.Brokers, topic, fixture.Partitions, to.Replicas, nil)
				fixture.Fill(t, to.Brokers, topic, 0, fixture.PerPartition)
				c := startCopying(t, to, topic)
				zombie := c.start(goCopier("zombie copier", func(o *member.Options) { o.Freeze, o.Transaction = test.freeze, 5*time.Minute }), "zombie-"+topic)
				c.await(zombie, "frozen")
				c.start(goCopier("copier", nil), "other-"+topic)
				if test.freeze == member.BeforeEnd { // the other one waits for the outcome of the zombie's offsets
					ctx, cancel := context.WithTimeout(context.Background(), fixture.StepTimeout)
					defer cancel()
					if _, _, err := harness.Client(t, to.Brokers, kgo.TransactionalID(zombie.ID)).ProducerID(ctx); err != nil {
						t.Fatal(err)
					}
				}
				g := &consumers.Group{ID: topic}
				testtool.Eventually(t, fixture.StepTimeout, func() error { return g.CheckCommitted(admin, fixture.PerPartition) })
				if err := zombie.Signal(syscall.SIGCONT); err != nil {
					t.Fatal(err)
				}
				said := c.await(zombie, test.answer)
				if code, _, _ := strings.Cut(said, " "); code != test.codes[0] && code != test.codes[1] {
					t.Errorf("what the zombie wanted to commit was answered with %s, want one of %v", said, test.codes)
				}
				if err := g.CheckCommitted(admin, fixture.PerPartition); err != nil {
					t.Error(errors.Join(errors.New("after the zombie's request"), err))
				}
				t.Logf("the zombie was answered %s", said)
				c.verify(harness.ReadAll(t, to.Brokers, topic, "source"))
			})
		})
	}
}
