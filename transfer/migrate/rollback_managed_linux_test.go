package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// switchedBroker returns the only broker of a migrated cluster, whose ZooKeeper has stopped.
func switchedBroker(t *testing.T) *Host {
	h, _ := loneBroker(t)
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	putFile(t, string(marshal(t, keysOf(t, 0))), h.disks[0].data(keysFile))
	h.ZooKeeper.Addrs = []string{fmt.Sprint("127.0.0.1:", testtool.FreePort(t))}
	h.ZooKeeper.Dial = nil
	return h
}

// runStep keeps the step's input open, as the agent does.
func runStep(t *testing.T, h *Host, step string, out io.Writer) error {
	in, agent := io.Pipe()
	defer agent.Close()
	return h.RollbackStep(t.Context(), step, time.Hour, in, out)
}

// exportUntilTheVote plays the agent beside a node that holds its lock until the pause.
func exportUntilTheVote(t *testing.T, h *Host) (export switchover.Export) {
	var node locks
	noError(t, h.lockNode(&node))
	other, control := *h.Site, h.controlFiles()
	in, toExporter := io.Pipe()
	fromExporter, out := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := h.RollbackStep(t.Context(), switchover.StepExport, time.Hour, in, out)
		out.CloseWithError(err)
		done <- err
	}()
	values := json.NewDecoder(fromExporter)
	noError(t, values.Decode(new(struct{})))
	other.removeAbandonedExport() // as a node does that restarts meanwhile
	expectEqual(t, exists(other.file(exportDir)), true)
	noError(t, os.Mkdir(control.RollbackInterlock(), 0o755))
	noError(t, json.NewEncoder(toExporter).Encode(switchover.Pause{Attempt: "a", Members: []id.BrokerID{1001}}))
	node.release()
	noError(t, errors.Join(values.Decode(&export), toExporter.Close(), <-done))
	return export
}

func TestManagedRollbackChangesNothingUntilTheSwap(t *testing.T) {
	h := switchedBroker(t)
	d := h.disks[0]
	var outline strings.Builder
	noError(t, runStep(t, h, switchover.StepPlan, &outline))
	expectEqual(t, strings.Contains(outline.String(), `"Brokers":{"1001":"127.0.0.1:1"}`), true)
	expectError(t, runStep(t, h, switchover.StepSwap, nil), "no rollback is in progress")

	export := exportUntilTheVote(t, h)
	expectEqual(t, strings.HasPrefix(string(export.Snapshot.Data), "ZKSN"), true)
	expectError(t, h.mayStart(), "in progress")
	operator := reopenHost(t, d.source)
	_, err := operator.Discard(confirmed)
	expectError(t, err, "a rollback is in progress")
	_, err = operator.Finish(t.Context(), confirmed)
	expectError(t, err, "a rollback is in progress")

	noError(t, runStep(t, h, switchover.StepUnlink, nil))
	expectError(t, runStep(t, h, switchover.StepSwap, nil), "the export is gone")
	noError(t, errors.Join(os.Remove(h.controlFiles().RollbackInterlock()), h.mayStart()))
	h.removeAbandonedExport()
	expectEqual(t, exists(h.file(exportDir)), false)
	expectStartGuards(t, h, true)

	exportUntilTheVote(t, h)
	putFile(t, "", d.work(retiredDir)) // interrupts the swap
	expectError(t, runStep(t, h, switchover.StepSwap, nil), retiredDir)
	noError(t, os.Remove(d.work(retiredDir)))
	for range 2 {
		noError(t, runStep(t, h, switchover.StepSwap, nil))
		expectEqual(t, h.record.Phase, rolledBack)
		expectEqual(t, listDir(t, d.work(retiredDir, "0")), []string{"data", "kafka"})
		expectEqual(t, exists(filepath.Join(d.source, "a-0", "00000000000000000000.index")), true)
		expectStartGuards(t, h, false)
	}
}

func TestRollbackIsManualOnlyWhereTheOperatorHasPreparedThat(t *testing.T) {
	running := func(t *testing.T, h *Host) {
		var node locks
		noError(t, h.lockNode(&node))
		t.Cleanup(node.release)
	}
	withZooKeeper := func(t *testing.T, h *Host) {
		h.Config.ZooKeeperListen = openPort(t).String()
		h.record.Derived[zooKeeperListenerKey] = h.Config.ZooKeeperListen
	}
	for name, c := range map[string]struct {
		change          func(*testing.T, *Host)
		flagged, manual bool
	}{
		"all stopped":       {change: func(*testing.T, *Host) {}},
		"node serves":       {change: func(t *testing.T, h *Host) { withZooKeeper(t, h); running(t, h) }},
		"ZooKeeper started": {change: withZooKeeper, manual: true},
		"flags for servers": {change: withZooKeeper, flagged: true},
		"shared ensemble":   {change: func(_ *testing.T, h *Host) { h.record.SharedEnsemble = true }, manual: true},
		"Kafka has run":     {change: func(_ *testing.T, h *Host) { h.OverwriteKafka = true }, manual: true},
		"never started":     {change: func(_ *testing.T, h *Host) { h.record.Phase = adopted }, flagged: true, manual: true},
		"manual commit":     {change: func(t *testing.T, h *Host) { putFile(t, "", h.file(rollbackFile)) }, flagged: true, manual: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := hostIn(t, started)
			h.record.Derived = map[string]string{}
			c.change(t, h)
			expectEqual(t, h.newManagedRollback().isManual(t.Context(), SwitchOptions{Managed: c.flagged}), c.manual)
			expectEqual(t, h.newManagedRollback().isManual(t.Context(), SwitchOptions{Manual: true}), true)
		})
	}
}

func TestDryRunSaysWhatAManagedRollbackLacks(t *testing.T) {
	h := switchedBroker(t)
	o := SwitchOptions{StateDir: filepath.Join(t.TempDir(), "state"), Port: testtool.FreePort(t)}
	h.record.Derived[zooKeeperListenerKey] = ""
	noError(t, h.enter(started))
	preview := func() *RollbackReport {
		report, err := h.PreviewReturn(t.Context(), o)
		noError(t, err)
		expectEqual(t, exists(o.StateDir), false)
		return report
	}
	report := preview()
	noError(t, report.Findings.Err())
	expectMentions(t, report, "pass --kafka-stop and --kafka-start", "pause: about", "disk: about")

	o.Managed, o.Kafka.Stop, o.Kafka.Start = true, "true", "./missing"
	expectError(t, preview().Findings.Err(), "Kafka cannot be started")
	o.Kafka.Start = "true"
	expectEqual(t, preview().Findings, nil)

	o.Manual = true
	expectMentions(t, preview(), "restart: every ZooKeeper client")
	o.Manual = false

	h.record.SharedEnsemble = true
	noError(t, h.enter(started))
	expectError(t, preview().Findings.Err(), "other Kafka clusters")
	o.Managed = false
	expectMentions(t, preview(), "only a manual rollback", "every ZooKeeper client")
}

func TestLongestLogOfTheLeadersLineageIsAuthoritative(t *testing.T) {
	position := func(start, end id.Offset, epochs ...log.EpochStart) kafkalog.Position {
		return kafkalog.Position{Start: start, End: end, Epochs: append([]log.EpochStart{{Epoch: 1}}, epochs...)}
	}
	elected := log.EpochStart{Epoch: 2, Start: 8}
	for name, c := range map[string]struct {
		leader, other     kafkalog.Position
		manual, undecided bool
		want              id.BrokerID
	}{
		"longer":                   {leader: position(0, 10), other: position(0, 12), want: 2},
		"longer, manual":           {leader: position(0, 10), other: position(0, 12), manual: true, want: 1},
		"equal":                    {leader: position(0, 10), other: position(0, 10), want: 1},
		"diverged":                 {leader: position(0, 10, elected), other: position(0, 12), want: 1},
		"has deleted records":      {leader: position(5, 10), other: position(0, 12), want: 1},
		"later epoch":              {leader: position(0, 12), other: position(0, 10, elected), want: 1},
		"later epoch, no leader":   {leader: position(0, 12), other: position(0, 10, elected), undecided: true, want: 2},
		"earlier epoch, no leader": {leader: position(0, 10, elected), other: position(0, 12), undecided: true, want: 1},
	} {
		holders := kafkameta.Holders{Leader: 1, Candidates: []id.BrokerID{1}, Replicas: []id.BrokerID{1, 2, 3}}
		if c.undecided {
			holders.Leader, holders.Candidates = id.NoBroker, holders.Replicas
		}
		plan := &kafkameta.Rollback{Holders: map[string]kafkameta.Holders{"a-0": holders},
			Topics: []kafkameta.Topic{{Name: "a", Partitions: []kafkameta.Partition{{Leader: 1, Replicas: holders.Replicas}}}}}
		d := emptyDecision(!c.manual)
		logs := brokerLogs{1: offerOfLog(c.leader), 2: offerOfLog(c.other)}
		leaderless := d.chooseLogs(plan, logs)
		if got := d.source(plan, "a", 0); got != c.want || leaderless != nil || d.Leaders["a-0"].End != logs[got].Logs["a-0"].End {
			t.Errorf("%s: broker %d has the log %+v; without one: %v", name, got, d.Leaders, leaderless)
		}
		delete(logs, 1)
		expectEqual(t, emptyDecision(!c.manual).chooseLogs(plan, logs) == nil, c.undecided)
	}
}

func offerOfLog(position kafkalog.Position) *rollbackOffer {
	return &rollbackOffer{Logs: map[string]kafkalog.Position{"a-0": position}}
}

func emptyDecision(managed bool) *rollbackDecision {
	mode := manualMode
	if managed {
		mode = managedMode
	}
	return (&Host{Site: &Site{}}).newRollback().newRollbackDecision(nil, nil, &rollbackPort{}, mode)
}

func TestVotersThatKeepRunningMustNotBeAQuorum(t *testing.T) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	voters := []id.DirectoryID{"d1", "d2", "d3"}
	for i, directory := range voters {
		im.AddBroker(state.Broker{ID: id.BrokerID(i + 1), Directory: directory, ControllerOnly: i > 0})
	}
	view := im.Finish().View()
	for name, c := range map[string]struct {
		members, without   []id.BrokerID
		findings, blockers int
	}{
		"all take part": {members: []id.BrokerID{2, 3}},
		"one remains":   {members: []id.BrokerID{2}, findings: 1},
		"two remain":    {findings: 1, blockers: 1},
		"two are lost":  {without: []id.BrokerID{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			h := &Host{Site: &Site{}, Without: c.without}
			port := &rollbackPort{Peers: map[id.BrokerID]string{1: ""}, Members: voters[:1:1]}
			h.newRollback().addControllers(port, view, append(c.members, 1))
			var findings Findings
			h.newRollback().requireVoters(view, voters, port.Members, &findings)
			expectEqual(t, []int{len(findings), findings.Blockers(), len(port.brokers())}, []int{c.findings, c.blockers, 1})
		})
	}
}

func TestControllerOnlyNodeNeverCoordinates(t *testing.T) {
	x := exchange[int, int]{peers: map[id.BrokerID]string{9001: "", 10001: "", 10002: ""}, followers: []id.BrokerID{9001}}
	expectEqual(t, x.coordinator(), 10001)
}

func TestExportHasCaughtUpWhenItsRoundsAreShort(t *testing.T) {
	for want, seconds := range map[string][]float64{
		"caught up after 2":  {0.1, 0.1},
		"caught up after 4":  {3600, 60, 2, 0.5},
		"caught up after 3":  {60, 5, 5},
		"stays 20 s behind":  {60, 20, 20, 20, 20, 20, 20, 20, 20, 20, 20, 20},
		"still catching up ": {3600, 600, 100, 14, 4},
	} {
		c, got := catchingUp{maxPause: time.Minute}, "still catching up "
		for i := 0; i < len(seconds) && strings.HasPrefix(got, "still"); i++ {
			caughtUp, err := c.note(time.Duration(seconds[i] * float64(time.Second)))
			if caughtUp {
				got = fmt.Sprint("caught up after ", i+1)
			} else if err != nil {
				got = err.Error()
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q", seconds, got, want)
		}
	}
}

func TestSessionsAreKeptOnlyBetweenThisReleasesSwitchAndFinish(t *testing.T) {
	h := switchedBroker(t)
	keeps := func() bool {
		n, err := OpenNode([]string{h.disks[0].data()}, startExchanges(t, "s")[0].port)
		noError(t, err)
		defer n.Close()
		return n.RollbackKeepsSessions()
	}
	expectEqual(t, keeps(), true)
	h.record.KeepsSessions = false
	noError(t, h.enter(started))
	expectEqual(t, keeps(), false)

	h.record.KeepsSessions = true
	noError(t, h.enter(started))
	putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
	_, err := h.Finish(t.Context(), confirmed)
	noError(t, err)
	expectEqual(t, keeps(), false)
}

func TestCheckStatesThatPasswordsArePredictable(t *testing.T) {
	for _, c := range [][3]bool{{true, true, true}, {false, true, true}, {true, false, true}, {true, true, false}} {
		h := &Host{Site: &Site{ZooKeeperOnly: c[0]}}
		h.Config.ZooKeeperPredictablePasswords = c[1]
		var findings Findings
		h.newChecker().warnOfPredictablePasswords(plan{KeepsSessions: c[2]}, &findings)
		expectEqual(t, len(findings) == 1, c == [3]bool{true, true, true})
	}
}

func TestAnyHostCanNameTheSideOfAZnode(t *testing.T) {
	r, agreed := mixedRollback(t)
	propose := func(sides map[id.BrokerID]map[string]bool) (*rollbackDecision, error) {
		return r.proposeRollback(t.Context(), func(b id.BrokerID) (*rollbackOffer, error) {
			return &rollbackOffer{Index: 1, Snapshot: agreed.Snapshot, Logs: agreed.Leaders, InChroot: sides[b]}, nil
		})
	}
	d, err := propose(map[id.BrokerID]map[string]bool{2: {"a": true}, 1001: {"a": true, "b": false}})
	noError(t, err)
	expectEqual(t, d.Input.InChroot, map[string]bool{"a": true, "b": false})
	_, err = propose(map[id.BrokerID]map[string]bool{2: {"a": true}, 1001: {"a": false}})
	expectError(t, err, "/a is in --inside-chroot on one host")
}

func TestProposalRaisesTheReplicas(t *testing.T) {
	h := servingBroker(t)
	run := &rollbackRun{rollback: h.newRollback(), report: h.newRollback().rollbackReport()}
	defer run.close()
	d, _, err := run.agreeOnProposal(t.Context())
	noError(t, err)
	expectEqual(t, d.Input.RaisesReplicas, true)
}
