package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

func dryRun(t *testing.T, h *Host) *RollbackReport {
	t.Helper()
	report, err := h.PreviewRollback(t.Context())
	noError(t, err)
	return report
}

func TestDryRunNamesEveryKeyThatHasChangedSinceTheSwitch(t *testing.T) {
	h, _ := loneBroker(t)
	h.Origin.FileValues = settingsOf("broker.id=1001 log.retention.hours=168 num.partitions=3 ssl.key.password=hunter2 vendor.token=hunter2")
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	h.Origin.FileValues["broker.id"] = "1001 "
	h.Properties["from.a.variable"] = "1"
	expectEqual(t, dryRun(t, h).Findings, Findings{})

	h.Origin.FileValues = settingsOf("broker.id=1001 log.retention.hours=720h ssl.key.password=other a=1 b=1 zookeeper.set.acl=true")
	expectMentions(t, dryRun(t, h), "since the switch: a (added), b (added), log.retention.hours (had 168), num.partitions (removed; had 3), "+
		"ssl.key.password (had another value), vendor.token (removed; had another value), zookeeper.set.acl (added): ")
}

func TestKeysAreAlsoComparedAfterTheSwitchOfAnEarlierRelease(t *testing.T) {
	h := switchedBroker(t) // whose offer has no File
	h.Origin.FileValues = settingsOf("broker.id=1001")
	expectEqual(t, dryRun(t, h).Findings, Findings{})
	h.Properties["zookeeper.set.acl"] = "true"
	expectMentions(t, dryRun(t, h), "since the switch: zookeeper.set.acl (added): ")
}

func TestDryRunStatesThePriceOfARollback(t *testing.T) {
	h := switchedBroker(t)
	report := dryRun(t, h)
	expectMentions(t, report, "retention frees none of barnabas's files until `barnabas migrate finish")
	expectEqual(t, report.Leaders, "") // there is only one broker

	report.Leaders = leadersNote
	expectMentions(t, report, "\nleaders: as after any restart", "kafka-preferred-replica-election.sh")
}

// loseDiskWithReplica makes the host one whose second log directory had a-0, and has left log.dirs.
func loseDiskWithReplica(t *testing.T, h *Host) {
	h.record.Disks = 2
	noError(t, h.enter(started))
	noError(t, os.Rename(h.disks[0].data(partitionsDir, "a-0"), h.disks[0].data("lost")))
}

func TestRemediesForAReplacedDiskLeadToARollback(t *testing.T) {
	h := servingBroker(t)
	first := h.disks[0]
	loseDiskWithReplica(t, h)
	withDirs := func(dirs ...string) *Host {
		h.Site = reopenHost(t, dirs...).Site
		return h
	}
	replaced := t.TempDir()
	_, err := withDirs(first.source, replaced).PreviewRollback(t.Context())
	expectError(t, err, fmt.Sprintf("move the directories in %s/partitions to %s, remove it from log.dirs", replaced, first.data(partitionsDir)))
	expectError(t, err, "--without 1001")
	_, err = withDirs(first.source, filepath.Join(replaced, "failed")).PreviewRollback(t.Context())
	expectError(t, err, "If the disk has failed, remove the directory from log.dirs")

	expectError(t, dryRun(t, withDirs(first.source)).Findings.Err(), "no log of a-0")
	_, err = h.Rollback(t.Context())
	expectError(t, err, "no log of a-0")

	noError(t, os.Rename(first.data("lost"), first.data(partitionsDir, "a-0")))
	noError(t, dryRun(t, h).Findings.Err())
	putFile(t, "", first.work(retiredDir)) // interrupts the swap
	_, err = h.Rollback(t.Context())
	expectError(t, err, retiredDir)
	noError(t, os.Remove(first.work(retiredDir)))
	_, err = withDirs(first.source).Rollback(t.Context())
	noError(t, err)
	expectRolledBack(t, h)
}

func TestReplacementWithoutKafkasFilesIsLeftOut(t *testing.T) {
	for _, c := range []struct{ meta, settings, want string }{
		{"directory.id=d\n", "broker.id=3", "stop node 3, and pass --without 3 "},
		{"directory.id=d\n", "broker.id=-1", "--without ID "},
		{"directory.id=d\nnode.id=3\n", "node.id=3", "begin one with"},
		{"", "broker.id=3", "begin one with"},
	} {
		h := reopenHost(t, t.TempDir())
		h.Properties = settingsOf(c.settings)
		putFile(t, c.meta, h.disks[0].source, metaFile)
		_, err := h.PreviewReturn(t.Context(), SwitchOptions{})
		expectError(t, err, c.want)
		_, err = h.ReturnToKafka(t.Context(), SwitchOptions{})
		expectError(t, err, c.want)
	}
}

func unregisterBroker(t *testing.T, s *state.State, broker int32) {
	unregister := &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: broker}}
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{{Version: state.CommandVersion, Body: unregister}}})
	noError(t, err)
	expectEqual(t, s.Apply(s.View().Index()+1, s.View().Term(), entry).Settled[0].Result.Code, statepb.Code_OK)
}

func TestRemovedBrokerExcusesOnlyItsOwnZooKeeperServer(t *testing.T) {
	h := &Host{Site: &Site{}}
	h.record.Peers = map[id.BrokerID]string{1: "kept", 2: "without a server", 3: "with a server", 4: "unknown"}
	server := state.Endpoint{Host: "h", Port: 2181}
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1, Directory: "d1", ZooKeeper: server})
	im.AddBroker(state.Broker{ID: 2, Directory: "d2"})
	im.AddBroker(state.Broker{ID: 3, Directory: "d3", ZooKeeper: server})
	s := im.Finish()
	unregisterBroker(t, s, 2)
	unregisterBroker(t, s, 3)
	expectEqual(t, h.newRollback().removedServers(s.View()), []id.BrokerID{3})
}

func TestZooKeeperHostsAreAwaitedByNameIfAnyServerMayBeSpare(t *testing.T) {
	type ids = []id.BrokerID
	const dedicated = zooKeeperNodeBase + 1
	for _, c := range []struct {
		removed, without ids
		spare, wantSpare int
		want             ids
	}{
		{spare: 2, want: ids{1}},
		{spare: 2, removed: ids{2}, wantSpare: 1, want: ids{1, dedicated}},
		{spare: 2, removed: ids{2}, without: ids{2}, wantSpare: 1, want: ids{1, dedicated}},
		{without: ids{2}, want: ids{1, dedicated}}, // a coordinator without a server
	} {
		h := &Host{Site: &Site{}}
		h.Without = c.without
		job := &switchover.Job{Spare: c.spare, Brokers: ids{1}}
		h.newManagedRollback().allowForAbsentHosts(job, rollbackOutline{Controllers: ids{9, dedicated}, RemovedServers: c.removed})
		expectEqual(t, job.Spare, c.wantSpare)
		expectEqual(t, job.Brokers, c.want)
	}
}

func TestOtherHostsNameTheBrokersThatHaveChanged(t *testing.T) {
	h := hostIn(t, started)
	h.record.Node = 1
	h.record.Peers = map[id.BrokerID]string{1: "a", 2: "b", 3: "c", 4: "d"}
	first := new(adoption)
	for b := range h.record.Peers {
		first.Members = append(first.Members, raftmeta.Member{ID: id.DirectoryID(fmt.Sprint("d", b))})
	}
	noError(t, writePacked(h.file(adoptionFile), decision[adoption]{Value: first}))
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	for b, directory := range map[id.BrokerID]id.DirectoryID{1: "new1", 2: "d2", 3: "new3", 4: "d4", 5: "d5"} {
		im.AddBroker(state.Broker{ID: b, Directory: directory})
	}
	s := im.Finish()
	unregisterBroker(t, s, 4)
	view := s.View()
	check := func() (findings Findings) {
		h.newRollback().warnOfReplacedBrokers(view, h.newRollback().rollbackPeers(view, &findings), &findings)
		return findings
	}
	const removed = "broker 4 has been removed"
	expectFindings(t, check(), "`barnabas cluster remove 5 --yes`", removed, "pass --without 3 ")
	h.Without = []id.BrokerID{3, 5}
	expectFindings(t, check(), "broker 3 is not rolled back", "broker 5 is not rolled back", removed)

	var ofVoters Findings
	h.newRollback().requireVoters(view, []id.DirectoryID{"d4"}, nil, &ofVoters)
	expectEqual(t, ofVoters, nil)

	putFile(t, "corrupt", h.file(adoptionFile))
	expectMentions(t, check(), "warning: it is unknown whether a broker has been replaced")
}

func TestDryRunNamesTheZooKeeperServersOfAbsentBrokers(t *testing.T) {
	for connect, want := range map[string]string{
		"127.0.0.1:1,127.0.0.2:1,127.0.0.3:1": "",
		"127.0.0.1:1":                         "", // the absent broker 4 shares its host
		"127.0.0.2:1,127.0.0.3:1":             "warning: ZooKeeper needs its servers at 127.0.0.3:1,",
		"127.0.0.3:1":                         "BLOCKER: ZooKeeper needs its servers at 127.0.0.3:1,",
		"":                                    "",
	} {
		h := &Host{Site: &Site{}}
		h.record.Hosts = map[id.BrokerID]string{1: "127.0.0.1", 2: "127.0.0.2", 3: "127.0.0.3", 4: "127.0.0.1"}
		h.record.Peers = h.record.Hosts
		h.ZooKeeper.Addrs = strings.FieldsFunc(connect, func(r rune) bool { return r == ',' })
		var findings Findings
		h.newRollback().checkEnsemble(t.Context(), map[id.BrokerID]string{1: "a", 2: "b"}, &findings)
		if got := findings.String(); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", connect, got, want)
		}
	}
}

func TestShrunkInternalTopicsComeWithTheCommandThatRestoresThem(t *testing.T) {
	h := hostIn(t, exported)
	configure(t, h, "listeners=PLAINTEXT://127.0.0.1:1 zookeeper.connect=zk:2181/kafka")
	plan := &kafkameta.Rollback{WithLogs: []id.BrokerID{1, 2}}
	var findings Findings
	h.newRollback().warnOfShrunkTopics(plan, "1.1", &findings)
	expectEqual(t, findings, nil)

	for n := range int32(2) {
		plan.Shrunk = append(plan.Shrunk, kafkameta.Assignment{Topic: kafkameta.OffsetsTopic, Partition: n, Replicas: []id.BrokerID{2, 1, 3}})
	}
	file := filepath.Join(h.disks[0].source, reassignmentFile)
	for release, cluster := range map[kafkameta.Release]string{"2.8": "--zookeeper zk:2181/kafka", "3.0": "--bootstrap-server 127.0.0.1:1"} {
		findings = nil
		h.newRollback().warnOfShrunkTopics(plan, release, &findings)
		expectMentions(t, findings, "in __consumer_offsets: ",
			"on broker 3, run `kafka-reassign-partitions.sh "+cluster+" --reassignment-json-file "+file+" --execute`")
	}

	for _, dir := range h.onAllDisks(exportDir) {
		noError(t, os.Mkdir(dir, 0o755))
	}
	noError(t, h.newRollback().exportReassignment(plan.Shrunk[:1]))
	noError(t, h.newRollback().files.swap())
	noError(t, h.newRollback().files.retire())
	_, err := h.Finish(t.Context(), confirmed)
	noError(t, err)
	stored, err := os.ReadFile(file)
	noError(t, err)
	expectEqual(t, strings.Join(strings.Fields(string(stored)), ""),
		`{"partitions":[{"topic":"__consumer_offsets","partition":0,"replicas":[2,1,3]}],"version":1}`)
}

func TestRollbackClaimsNoMoreThanItHasChecked(t *testing.T) {
	h := hostIn(t, rolledBack)
	agentDir := switchover.AgentDir(t.TempDir())
	putFile(t, `{"Report":{}}`, string(agentDir), "export.json")
	for _, onlyRuns := range []bool{false, true} {
		report, err := h.newManagedRollback().managedReport(agentDir, switchover.Status{OnlyRuns: onlyRuns})
		noError(t, err)
		expectEqual(t, strings.Contains(report.String(), "Kafka runs: this command cannot check a secured port"), onlyRuns)
		expectMentions(t, report, "retention frees none of barnabas's files")
	}
}
