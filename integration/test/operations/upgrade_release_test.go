//go:build release

// CI leaves out tests that build the broker once more.

package operations

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// firstRollingRelease is the oldest release whose nodes can run beside this build.
const firstRollingRelease = "0.9.0"

func TestUpgradeFromOlderReleases(t *testing.T) {
	t.Parallel()
	all := releases.All()
	firstRolling := slices.Index(all, releases.Named(firstRollingRelease))
	for i, release := range all[:len(all)-1] {
		t.Run(release.Version, func(t *testing.T) {
			t.Parallel()
			if i >= firstRolling {
				upgradeFromRelease(t, release)
			} else {
				upgradeAllAtOnce(t, release)
			}
		})
	}
}

// upgradeAllAtOnce stops all nodes of a release, and starts them with this build. They wait until the feature level
// is raised. The metadata and all records must be there then, also after each node has restarted.
func upgradeAllAtOnce(t *testing.T, release releases.Release) {
	released, releasedReplay := harness.OfCommit(t, release.Commit)
	this := harness.Binary(t, false)
	c := runMixedGroup(t, released, released, released) // the restarts add elections to the metadata log
	harness.CreateTopic(t, c.Brokers(), "kept", fixture.Partitions, 3, nil)
	var history check.History
	producer := harness.Produce(t, c.Brokers(), "kept", &history, harness.ProducerOptions{Interval: 10 * time.Millisecond})
	producer.AwaitAcks(t, 200)
	for _, err := range producer.Stop(t) {
		t.Error(err)
	}
	stopAndCompareStates(t, c, releasedReplay)
	for _, n := range c.Nodes {
		n.Use(this)
		n.Start()
	}
	for _, n := range c.Nodes {
		fixture.AwaitLog(t, n, levelRemedy)
	}
	checkRecords := func(when string) {
		records := harness.ReadAll(t, c.Brokers(), "kept", when)
		history.Fail(t, records, check.NoLoss(history.Acks(), records))
	}

	migrated := func(n *harness.Node) error {
		_, err := os.Stat(filepath.Join(fixture.RaftDir(n), "stable.db"))
		return err
	}
	if release.Level < state.Release02Level && migrated(c.Node(1)) == nil {
		t.Error("term and vote were migrated before the feature level was raised")
	}
	outputOf(t, this, "cluster", "level", "-a", c.Node(1).Admin)
	c.AwaitServing()
	checkRecords("upgraded")
	for _, n := range c.Nodes {
		testtool.Eventually(t, time.Minute, func() error { return migrated(n) })
		n.Exchange(this)
	}
	checkRecords("restarted")
}

// Clients keep working through a rolling upgrade, rollback or restart. This shows that no build
// advertises something that its replacement rejects.
func TestClientsSurviveBuildChanges(t *testing.T) {
	t.Parallel()
	earlier, _ := harness.Earlier(t)
	this := harness.Binary(t, false)
	for _, way := range []struct{ name, founded, met, then string }{
		{"forward", earlier, earlier, this},
		{"back", earlier, this, earlier},
		{"restarted", this, this, this}, // at the newest feature level
	} {
		t.Run(way.name, func(t *testing.T) {
			t.Parallel()
			c := harness.Prepare(t, harness.Options{Nodes: 3})
			for _, n := range c.Nodes {
				n.Configure(map[string]string{"broker.rack": fmt.Sprint("rack-", n.ID), "replica.selector.class": "RackAwareReplicaSelector"})
				n.Use(way.founded)
				n.Start()
			}
			c.AwaitServing()
			if way.met != way.founded {
				for _, n := range c.Nodes {
					n.Exchange(way.met)
				}
			}
			to := fixture.Target{Cluster: c, Brokers: c.Brokers(), Bootstrap: c.Bootstrap(), ZooKeeper: c.ZooKeeper(), Replicas: 3}
			var groups []*consumers.Group
			nearby := consumers.GoClient("franz-go nearby", "franz", false, func(o *member.Options) { o.Rack = "rack-1" })
			for _, d := range slices.Concat(consumers.ClassicClients(), consumers.KIP848Clients(), []consumers.Client{nearby}) {
				g := consumers.NewGroup(t, to, d)
				g.Members = []*consumers.Member{g.Start(t, to, g.ID, g.ID, "a")}
				groups = append(groups, g)
			}
			read := func(from, until int64) {
				t.Helper()
				testtool.Eventually(t, fixture.StepTimeout, func() (missing error) {
					for _, g := range groups {
						missing = errors.Join(missing, g.CheckReceived(t, from, until, g.Members...))
					}
					return missing
				})
			}
			read(0, fixture.PerPartition)
			harness.CreateTopic(t, c.Brokers(), "written", fixture.Partitions, 3, nil)
			producer := harness.Produce(t, c.Brokers(), "written", &check.History{}, harness.ProducerOptions{Interval: 10 * time.Millisecond})
			producer.AwaitAcks(t, 100)
			for i, n := range c.Nodes {
				n.Exchange(way.then)
				producer.AwaitAcks(t, 100)
				from := (i + 1) * fixture.PerPartition
				for _, g := range groups {
					fixture.Fill(t, to.Brokers, g.ID, from, from+fixture.PerPartition)
				}
				read(int64(from), int64(from+fixture.PerPartition))
			}
			for _, err := range producer.Stop(t) {
				t.Error(err)
			}
		})
	}
}
