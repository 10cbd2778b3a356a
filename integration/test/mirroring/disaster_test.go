//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package mirroring

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in disaster_*.go cover disaster recovery between two mirrored clusters: `make chaos SCENARIO=mirror`.

const (
	orders     = "orders"   // written by idempotent producers, read by the groups
	payments   = "payments" // written in transactions
	partitions = 3

	batchRecords = 10 // per partition, in each write outside the background load
)

var topics = []string{orders, payments}

// drill is the state of the scenario.
type drill struct {
	t                *testing.T
	primary, standby *disasterSite
	visible          siteRecords // what a read_committed consumer must see, according to the producers' acknowledgements
	mirrored         siteRecords // the primary's log when the link failed for good
	diverged         siteRecords // acknowledged by the primary after that
	committed        offsets     // by both groups
}

// TestDisasterRecovery moves producers and consumer groups from a primary cluster to its standby and back, under faults on both sides.
func TestDisasterRecovery(t *testing.T) {
	testtool.Need(t, testtool.Programs)
	d := &drill{t: t, primary: startSite(t, "primary"), standby: startSite(t, "standby"), visible: siteRecords{}, diverged: siteRecords{}}
	began := time.Now()
	for i, step := range []func(){d.mirror, d.losePrimary, d.failOver, d.failBack, d.promote} {
		step()
		t.Logf("step %d done after %v", i+1, time.Since(began).Round(time.Second))
	}
}

func (d *drill) mirror() {
	for _, topic := range topics {
		harness.CreateTopic(d.t, d.primary.Brokers(), topic, partitions, 3, nil)
	}
	d.write(d.primary)
	d.standby.mirror("create", "dr", "--from", d.primary.Bootstrap())
	d.standby.catchUp(d.primary)
	d.injectFaults(d.primary, d.standby)
	d.compare(d.primary, d.standby)
	d.committed = d.primary.resumeGroups(offsets{})
	d.standby.awaitCommitted(d.committed)
}

// losePrimary leaves the standby with unconsumed records and an open transaction, and the primary with records that were never copied.
func (d *drill) losePrimary() {
	producer := d.primary.client()
	d.visible.add(d.primary.produce(producer, orders)...)
	end := d.primary.begin("interrupted")
	d.standby.catchUp(d.primary)
	d.mirrored = d.primary.read(kgo.ReadUncommitted())

	d.primary.cutLink()
	end(kgo.TryCommit)
	for range 2 {
		d.diverged.add(d.primary.produce(producer, orders)...)
	}
	d.diverged.add(d.primary.begin("committing")(kgo.TryCommit)...)
	d.primary.consumeWithCoordinator("modern", 3*batchRecords*partitions) // the failback must move this group back
	for _, n := range d.primary.Nodes {
		n.Kill()
	}
}

func (d *drill) failOver() {
	d.standby.mirror("failover", "dr", "--dry-run")
	d.standby.requireReadOnly()
	requireEqual(d.t, "standby before the failover", d.standby.read(kgo.ReadUncommitted()), d.mirrored, stored)
	d.standby.mirror("failover", "dr")
	d.write(d.standby)
	d.checkVisible(d.standby) // without the interrupted transaction
	d.committed = d.standby.resumeGroups(d.committed)
}

func (d *drill) failBack() {
	d.primary.Net.Heal()
	for _, n := range d.primary.Nodes {
		n.Start()
	}
	d.primary.AwaitServing()
	for range 2 { // until the standby's log is the longer one, so that only the contents show the divergence
		d.write(d.standby)
	}
	d.primary.mirror("create", "back", "--from", d.standby.Bootstrap(), "--failback")
	d.primary.catchUp(d.standby)
	d.primary.requireReadOnly()
	d.primary.awaitCommitted(d.committed)
	d.injectFaults(d.standby, d.primary)
	d.compare(d.standby, d.primary)
	// Equality also shows that the common records stayed in place, so that only the difference was copied.
	requireEqual(d.t, "set aside", d.primary.setAside(), d.diverged, func(r *kgo.Record) string { return fmt.Sprintf("%q=%q", r.Key, r.Value) })
	var report mirrorapi.Mirror
	if err := json.Unmarshal(siteCommand(d.t, "mirror", "describe", "back", "-o", "json", "-b", d.primary.Bootstrap()), &report); err != nil {
		d.t.Fatal(err)
	}
	reported := 0
	for _, saved := range report.SetAside {
		reported += int(saved.Records)
	}
	if reported != len(d.diverged) {
		d.t.Fatalf("%d records diverged, and describe reports %+v", len(d.diverged), report.SetAside)
	}
}

// promote does not wait for the last records and offsets to be copied: that is the command's job.
func (d *drill) promote() {
	d.committed = d.standby.resumeGroups(d.committed)
	d.write(d.standby)
	d.primary.mirror("promote", "back", "--quiet-period", "1s")
	requireEqual(d.t, "primary after the promotion", d.primary.read(kgo.ReadUncommitted()), d.standby.read(kgo.ReadUncommitted()), stored)
	d.write(d.primary)
	d.primary.resumeGroups(d.committed)
	d.checkVisible(d.primary)
}

// write uses new producers, whose IDs and sequence numbers must not be confused with mirrored ones.
func (d *drill) write(s *disasterSite) {
	d.t.Helper()
	d.visible.add(s.produce(s.client(), orders)...)
	d.duringTransactions(s, func() {})
}

func (d *drill) duringTransactions(s *disasterSite, do func()) {
	d.t.Helper()
	committing, aborting := s.begin("committing"), s.begin("aborting")
	do()
	d.visible.add(committing(kgo.TryCommit)...)
	aborting(kgo.TryAbort)
}

// injectFaults kills the Raft leaders of both sites, then partition leaders, and then cuts the link, all under load.
func (d *drill) injectFaults(source, target *disasterSite) {
	rounds := 1
	if os.Getenv("BARNABAS_LONG") != "" {
		rounds = 2 * partitions
	}
	stop := source.startLoad()
	for round := range rounds {
		d.kill(source, target, func(s *disasterSite) int { return harness.Controller(d.t, s.Brokers()) })
		d.kill(source, target, func(s *disasterSite) int {
			return int(harness.AwaitInSync(d.t, s.Brokers(), orders)[orders].Partitions[int32(round%partitions)].Leader)
		})
		source.cutLink()
		d.write(source)
		if target.ends(payments).reached(source.ends(payments)) {
			d.t.Fatal("the cut link did not stop the mirror")
		}
		source.Net.Reset("client", source.Nodes[round%3].Name) // the connections to the other nodes survive the cut
		source.Net.Heal()
		target.catchUp(source)
	}
	d.visible.add(stop()...)
}

// kill requires the mirror to make progress while one node of each site is down.
func (d *drill) kill(source, target *disasterSite, choose func(*disasterSite) int) {
	victims := []*harness.Node{source.Node(choose(source)), target.Node(choose(target))}
	d.duringTransactions(source, func() {
		for _, n := range victims {
			n.Kill()
		}
	})
	target.catchUp(source)
	for _, n := range victims {
		n.Start()
	}
	for _, s := range []*disasterSite{source, target} {
		s.AwaitServing()
		harness.AwaitInSync(d.t, s.Brokers())
	}
}

func (d *drill) checkVisible(s *disasterSite) {
	d.t.Helper()
	requireEqual(d.t, "read_committed at "+s.name, s.read(kgo.ReadCommitted()).withoutMarkers(), d.visible, payload)
}

func (d *drill) compare(source, target *disasterSite) {
	d.t.Helper()
	d.checkVisible(source) // also waits for the last transaction markers
	target.catchUp(source)
	d.checkVisible(target)
	requireEqual(d.t, "copy at "+target.name, target.read(kgo.ReadUncommitted()), source.read(kgo.ReadUncommitted()), stored)
}

// setAside reads the records that a failback saved, with the command that an operator uses.
func (s *disasterSite) setAside() siteRecords {
	all := siteRecords{}
	for _, topic := range topics {
		for p := range int32(partitions) {
			dirs, err := filepath.Glob(filepath.Join(s.Dir, "*", "data", "diverged", "*", fmt.Sprintf("%s-%d", topic, p)))
			if err != nil {
				s.t.Fatal(err)
			}
			for _, dir := range dirs {
				for line := range bytes.Lines(siteCommand(s.t, "log", "dump", dir, "--records", "-o", "json")) {
					var r struct {
						Offset             int64
						Key, Value, Marker string
					}
					if err := json.Unmarshal(line, &r); err != nil {
						s.t.Fatalf("%q: %v", line, err)
					}
					if r.Marker == "" {
						all.add(&kgo.Record{Topic: topic, Partition: p, Offset: r.Offset, Key: []byte(r.Key), Value: []byte(r.Value)})
					}
				}
			}
		}
	}
	return all
}
