//go:build release

// CI leaves out tests that build the broker once more.

package operations

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/consumers"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/integration/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

// A rolling upgrade and rollback under load, with a mixed group, loses no record. Both builds
// derive the same state from the metadata log.
func TestUpgradeNodeByNodeAndBack(t *testing.T) {
	t.Parallel()
	earlier, earlierReplay := harness.Earlier(t)
	upgradeAndBack(t, earlier, earlierReplay)
	if fixture.Long() {
		for name, commit := range map[string]string{
			"from before retention": "cffe22103d718ab4e6f96c3267093058bf0bab45",
			"from feature level 4":  "e26526b6d6262083d9c1df288c68d6e3747fdb2e",
		} {
			t.Run(name, func(t *testing.T) {
				earlier, earlierReplay := harness.OfCommit(t, commit)
				upgradeAndBack(t, earlier, earlierReplay)
			})
		}
	}
}

func TestUpgradeFromOlderReleasesAndRollback(t *testing.T) {
	t.Parallel()
	all := releases.All()
	for _, release := range all[:len(all)-1] {
		t.Run(release.Version, func(t *testing.T) {
			t.Parallel()
			upgradeFromRelease(t, release)
		})
	}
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
