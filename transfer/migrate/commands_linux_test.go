package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/original"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// These tests run the commands that only inspect a host, and the steps of a managed rollback, from start to end.

func TestCheckDescribesABrokerAndItsManualSteps(t *testing.T) {
	t.Parallel()
	h, _ := brokerWithARecord(t)
	old := time.Now().Add(-30 * 24 * time.Hour)
	noError(t, os.Chtimes(filepath.Join(h.disks[0].source, "a-0", segment), old, old))
	h.LinkOldSegments = true
	before := contentsOf(t, h)
	report, err := h.Check(t.Context())
	noError(t, err)
	expectEqual(t, contentsOf(t, h), before)
	expectMentions(t, report, "PLAINTEXT on 127.0.0.1:", "of znodes and", "segments are past retention", "the first pass deletes 1 segment of a",
		"Defaults of this Kafka release", "--link-old-segments", "stop ZooKeeper", "barnabas migrate adopt", "No blockers")
}

func TestCheckBlocksOnLogsThatItCannotRead(t *testing.T) {
	t.Parallel()
	for replica, blockers := range map[string]int{"a-0": 1, kafkameta.OffsetsTopic + "-0": 2} { // the latter is also decoded
		h, z := brokerWithARecord(t)
		topic := "/brokers/topics/" + strings.TrimSuffix(replica, "-0")
		putZnode(z, topic, `{"version":1,"partitions":{"0":[1001]}}`)
		putZnode(z, topic+"/partitions/0/state", `{"leader":1001,"leader_epoch":0,"isr":[1001]}`)
		putFile(t, strings.Repeat("corrupt", 20), h.disks[0].source, replica, segment)
		putFile(t, "", h.disks[0].source, replica, "00000000000000000009.log")
		report, err := h.Check(t.Context())
		noError(t, err)
		expectMentions(t, report, "--exclude-corrupt "+replica)
		expectEqual(t, report.Blockers(), blockers)

		h.Chroot = "/kafka"
		expectRefusal(t, h, h.Check, "--chroot applies only")
	}
}

func TestCheckReportListsTheLargestTopicsAndWhatChanges(t *testing.T) {
	r := &CheckReport{Logs: map[string]TopicLogs{}, SeparateGroups: []string{"g"}, Ignored: map[string]string{"key": "why"}}
	for i := range 15 {
		r.Logs[fmt.Sprint("t", i)] = TopicLogs{Bytes: 1}
	}
	expectEqual(t, strings.Contains(r.String(), "more; -o json"), false)
	r.Logs["empty"] = TopicLogs{}
	expectMentions(t, r, "and 1 more", "separate sides", "barnabas ignores")
}

func preparedBroker(t *testing.T) *Host {
	h, _ := brokerWithARecord(t)
	_, err := h.Prepare(t.Context(), 0)
	noError(t, err)
	return h
}

func rehearse(ctx context.Context, h *Host) (*RehearsalReport, error) {
	return h.Rehearse(ctx, Rehearsal{NodeConfig: func() (config.Config, error) { return h.Config, nil }})
}

func TestRehearsalReadsTheImportBackAndLeavesNoCopy(t *testing.T) {
	t.Parallel()
	h := preparedBroker(t)
	report, err := rehearse(t.Context(), h)
	noError(t, err)
	expectMentions(t, report, "read back 1 replica with 1 record", "No blockers", "the disk of")
	expectEqual(t, exists(h.file(rehearsalDir)), false)
	expectRecord(t, h.disks[0].work(importDir, "a-0"))
}

func TestRehearsalBlocksOnAReplicaWithoutAnImportAndOnABusyPort(t *testing.T) {
	t.Parallel()
	h, z := brokerWithARecord(t)
	_, err := h.Prepare(t.Context(), 0)
	noError(t, err)
	putZnode(z, "/brokers/topics/new", `{"version":1,"partitions":{"0":[1001]}}`)
	source := h.disks[0].source
	noError(t, os.CopyFS(filepath.Join(source, "new-0"), os.DirFS(filepath.Join(source, "a-0"))))
	h.Config.AdminListen = respondingPort(t, nil).String()
	report, err := rehearse(t.Context(), h)
	noError(t, err)
	expectMentions(t, blockersOf(report.Findings), "no import to read back: new-0", "could not open admin.port")
}

func TestRehearsalRefusesAHostThatItCannotUse(t *testing.T) {
	t.Parallel()
	newHost := copiesOf(t, preparedBroker)
	for refusal, change := range map[string]func(*Host){
		"another migrate command": func(h *Host) {
			var held locks
			t.Cleanup(held.release)
			noError(t, h.lockMigration(&held))
		},
		"no zookeeper.connect": func(h *Host) { h.ZooKeeper.Addrs = nil },
		"is finished":          func(h *Host) { h.record.Phase = finished },
		"no such file":         func(h *Host) { noError(t, os.RemoveAll(h.disks[0].source)) },
	} {
		h := newHost(t)
		change(h)
		_, err := rehearse(t.Context(), h)
		expectError(t, err, refusal)
	}
}

func TestRehearsalComparesTheBrokersPlans(t *testing.T) {
	t.Parallel()
	for excluded, blocker := range map[string]string{"a": "", "b": "were prepared differently"} {
		peers := map[id.BrokerID]string{}
		for b := range id.BrokerID(2) {
			peers[b] = fmt.Sprint("127.0.0.1:", testtool.FreePort(t))
		}
		reports := make(chan *RehearsalReport)
		for b, topic := range []string{"a", excluded} {
			h := &Host{Site: &Site{}, Waiting: func(string) {}}
			p := plan{Node: id.BrokerID(b), ClusterID: "c", Peers: peers, ExcludedTopics: []string{topic}}
			go func() {
				r := new(RehearsalReport)
				h.rehearsePorts(t.Context(), p, config.Config{ClusterListen: peers[p.Node], Secret: "s"}, Rehearsal{Peers: true}, r)
				reports <- r
			}()
		}
		for range peers {
			r := <-reports
			expectFindings(t, r.Findings, blocker)
			expectEqual(t, strings.Contains(r.String(), "reached 1 other broker"), blocker == "")
		}
	}
}

func TestVerifyReportsWhatTheClusterLacksAndWhatWasCreatedSince(t *testing.T) {
	t.Parallel()
	h := servingBroker(t)
	h.record.Peers[2] = "127.0.0.1:1"
	o := VerifyOptions{Brokers: startFakeCluster(t, "c", "new").ListenAddrs()}
	before := contentsOf(t, h)
	subjects := func(exact bool) string {
		o.Exact = exact
		report, err := h.Verify(t.Context(), o)
		noError(t, err)
		expectMentions(t, report, "run the command on every broker's host")
		return fmt.Sprint(report.Differences)
	}
	expectEqual(t, strings.Contains(subjects(false), "was created"), false)
	expectEqual(t, strings.Contains(subjects(true), "was created"), true)
	expectEqual(t, contentsOf(t, h), before)

	verify := func(ctx context.Context) (*compare.Report, error) { return h.Verify(ctx, o) }
	o = VerifyOptions{Brokers: startFakeCluster(t, "other").ListenAddrs()}
	expectRefusal(t, h, verify, "cannot connect to barnabas")
	o = VerifyOptions{Settings: settingsOf("security.protocol=ssl")}
	expectRefusal(t, h, verify, "no SSL listener")
	h.ZooKeeperFiles = []string{t.TempDir()}
	expectRefusal(t, h, verify, "cannot read ZooKeeper's files")
	h.ZooKeeperFiles = nil
	noError(t, errors.Join(os.Remove(h.file(znodesFile)), os.Remove(h.file(adoptionFile))))
	expectRefusal(t, h, verify, "kept no copy of the znodes")
	expectRefusal(t, h, verify, adoptionFile)
	h.ZooKeeperOnly = true
	report, err := verify(t.Context())
	noError(t, err)
	expectMentions(t, report, "this host has no broker")
	h.record.Phase = finished
	expectRefusal(t, h, verify, "nothing to compare with")
}

func TestVerifyComparesTheListsOfTopics(t *testing.T) {
	v := newVerification(t)
	serveTopics(t, v, "a", "kept")
	v.topics = nil
	for _, name := range []string{"kept", "lost", kafkameta.OffsetsTopic} {
		v.kafka.Topics[name] = map[int32]original.Partition{0: {}, 1: {}}
	}
	v.compareTopics()
	expectEqual(t, v.topics, []string{"kept"})
	expectEqual(t, len(v.report.Changes), 0)
	expectEqual(t, len(v.report.Differences), 2) // lost is missing, and a was imported although Kafka lacks it
}

// A comparison that was refused must not count as one without differences.
func TestVerifyReportsWhatItMayNotRead(t *testing.T) {
	denied := kerr.ClusterAuthorizationFailed.Code
	for subject, response := range map[string]kmsg.Response{
		"ACLs":             &kmsg.DescribeACLsResponse{ErrorCode: denied},
		"broker settings":  &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{ErrorCode: denied}}},
		"quotas and users": &kmsg.DescribeUserSCRAMCredentialsResponse{ErrorCode: denied},
	} {
		v := newVerification(t)
		v.record.Node = 0
		respondWith(serveTopics(t, v), response)
		v.compareACLs(t.Context())
		v.compareOtherSettings(t.Context())
		expectMentions(t, v.report, subject, "Pass a super user's client properties")
	}
}

func TestVerifyComparesTheIterationsOfACredential(t *testing.T) {
	for iterations, differences := range map[int32]int{4096: 0, 8192: 1} {
		v := newVerification(t)
		v.record.Node = 0
		v.kafka.Configs["users/alice"] = map[string]string{"SCRAM-SHA-256": "salt=s,iterations=4096"}
		c := serveTopics(t, v)
		respondWith(c, &kmsg.DescribeConfigsResponse{})
		respondWith(c, &kmsg.DescribeUserSCRAMCredentialsResponse{Results: []kmsg.DescribeUserSCRAMCredentialsResponseResult{{
			User: "alice", CredentialInfos: []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{{Mechanism: 1, Iterations: iterations}},
		}}})
		v.compareOtherSettings(t.Context())
		expectEqual(t, len(v.report.Differences)+len(v.report.Changes), differences)
	}
}

func TestStepsOfAManagedRollbackRefuseAHostThatHasChanged(t *testing.T) {
	t.Parallel()
	newHost := copiesOf(t, servingBroker)
	for _, c := range []struct {
		step    string
		change  func(*Host)
		refusal string
	}{
		{switchover.StepExport, func(h *Host) { noError(t, h.enter(adopted)) }, "has changed since"},
		{switchover.StepExport, func(h *Host) { putFile(t, "", h.file(rollbackFile)) }, "has changed since"},
		{switchover.StepPlan, func(h *Host) { noError(t, os.Remove(h.file(offerFile))) }, offerFile},
		{switchover.StepExport, func(h *Host) { loseDiskWithReplica(t, h) }, "no log of a-0"},
	} {
		h := newHost(t)
		c.change(h)
		expectError(t, runStep(t, h, c.step, io.Discard), c.refusal)
	}

	h := newHost(t)
	loseDiskWithReplica(t, h)
	var output bytes.Buffer
	var outline rollbackOutline
	noError(t, runStep(t, h, switchover.StepPlan, &output))
	noError(t, json.Unmarshal(output.Bytes(), &outline))
	expectError(t, outline.Report.Findings.Err(), "no log of a-0")
}

func TestRollbackIsBlockedBeforeAnyPauseAfterKafkaHasRun(t *testing.T) {
	t.Parallel()
	h := servingBroker(t)
	noError(t, h.removeStartGuards())
	putFile(t, "0\n0\n", h.disks[0].source, highWatermarkFile)
	var out bytes.Buffer
	noError(t, runStep(t, h, switchover.StepPlan, &out))
	var outline rollbackOutline
	noError(t, json.Unmarshal(out.Bytes(), &outline))
	expectError(t, outline.Report.Findings.Err(), "Kafka has run")
	expectError(t, runStep(t, h, switchover.StepExport, io.Discard), "Kafka has run")
	report, err := h.PreviewRollback(t.Context())
	noError(t, err)
	expectError(t, report.Findings.Err(), "Kafka has run")
}

func TestStepsAfterTheCommitOnlyTalkToZooKeeper(t *testing.T) {
	h := hostIn(t, finished) // on which the other steps refuse
	z := withEnsemble(t, h)
	putZnode(z, "/consumers/g/ids/m", "")
	h.record.Rollback = &rollbackPort{}
	putZnode(z, "/controller", `{"brokerid":1}`)
	noError(t, runStep(t, h, switchover.StepElect, nil))
	noError(t, runStep(t, h, switchover.StepRebalance, nil))
	expectEqual(t, len(z.Written()), 1)
}

func TestGroupsAreNotPromptedBeforeTheBrokersAreBack(t *testing.T) {
	h := hostIn(t, finished)
	z := withEnsemble(t, h)
	putZnode(z, "/consumers/g/ids/m", "")
	h.record.Rollback = &rollbackPort{Peers: map[id.BrokerID]string{77: "late"}}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	agent, alive := io.Pipe()
	defer alive.Close()
	expectError(t, h.RollbackStep(ctx, switchover.StepRebalance, time.Minute, agent, nil), "deadline")
	expectEqual(t, len(z.Written()), 0)
}

func TestZooKeeperHostOfAManagedRollbackExportsNothingAndRetiresItsNode(t *testing.T) {
	t.Parallel()
	h := servingBroker(t)
	h.ZooKeeperOnly = true
	noError(t, os.Remove(h.file(stampFile)))
	var outline strings.Builder
	noError(t, runStep(t, h, switchover.StepPlan, &outline))
	expectEqual(t, strings.Contains(outline.String(), "blocker"), false)
	expectError(t, exportBesideAStoppedNode(t, h), "no participating broker has") // it offers no logs either
	expectEqual(t, exists(h.file(exportDir)), false)
	noError(t, os.Mkdir(h.controlFiles().RollbackInterlock(), 0o755))
	noError(t, runStep(t, h, switchover.StepSwap, nil))
	expectEqual(t, listDir(t, h.disks[0].work(retiredDir, "0")), []string{"data"})
}

func TestRollbackForecastNamesTheNodesAndReplicasThatMatter(t *testing.T) {
	running := openPort(t)
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	for _, b := range []id.BrokerID{1, 2, 3, 4} {
		node := state.Broker{ID: b, Directory: id.DirectoryID(fmt.Sprint("d", b)), ControllerOnly: b > 2}
		node.Cluster.Host = "127.0.0.1"
		node.Cluster.Port = 1
		if b == 2 {
			node.Cluster.Port = int32(running.Port)
		}
		im.AddBroker(node)
	}
	for name, replicas := range map[string][]id.BrokerID{"behind": {1, 2}, "elsewhere": {2}, kafkameta.OffsetsTopic: {1, 2}} {
		topicID := id.TopicID([]byte(fmt.Sprintf("%-16s", name)))
		noError(t, im.AddTopic(name, topicID, []state.Partition{{Replicas: replicas, ISR: []id.BrokerID{2}}}))
	}
	view := im.Finish().View()
	var findings Findings
	returning := []kafkameta.Partition{{Replicas: []id.BrokerID{1, 2}}}
	planned := &kafkameta.Rollback{Topics: []kafkameta.Topic{{Name: kafkameta.OffsetsTopic, Partitions: returning}, {Name: "behind", Partitions: returning}}}
	findings.warnOfLaggingReplicas(view, planned, 1)
	expectEqual(t, len(findings), 1)
	expectEqual(t, strings.HasSuffix(findings[0].Message, "during the pause: behind-0"), true)

	for _, c := range []struct {
		site        Site
		controllers []id.BrokerID
	}{
		{Site{}, nil},
		{Site{ZooKeeperOnly: true}, []id.BrokerID{3}},
		{Site{record: record{plan: plan{SeparateServers: []string{"zk"}}}}, []id.BrokerID{3}},
	} {
		var report RollbackReport
		h := &Host{Site: &c.site, Without: []id.BrokerID{2, 4}}
		h.newRollback().checkOtherNodes(t.Context(), view, nil, &rollbackPort{}, &report)
		expectFindings(t, report.Findings, "node 2 is running")
		expectEqual(t, report.controllers, c.controllers)
	}
}

func TestOnlyAnAdoptedHostGetsItsSettings(t *testing.T) {
	values := settingsOf("log.dirs=/logs")
	isAdopted, err := reopenHost(t, t.TempDir()).Configure(values)
	expectEqual(t, []any{isAdopted, err, values}, []any{false, nil, settingsOf("log.dirs=/logs")})
	_, err = hostIn(t, rolledBack).Configure(values)
	expectError(t, err, "was returned to Kafka")
	expectEqual(t, kafkadefaults.KeptByNode(values), nil)
}

// readOnlyEnsemble is a connection on which ZooKeeper rejects the credentials at the rollback's marker.
type readOnlyEnsemble struct{ net.Conn }

func (c readOnlyEnsemble) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte("/barnabas-rollback")) {
		return 0, zkclient.ErrLogin
	}
	return c.Conn.Write(request)
}

func TestManualRollbackCommitsOnlyAfterZooKeeperIsUpdated(t *testing.T) {
	t.Parallel()
	newHost := copiesOf(t, servingBroker)
	for refusal, change := range map[string]func(*Host){
		"cannot update ZooKeeper": func(h *Host) {
			dial := h.ZooKeeper.Dial
			h.ZooKeeper.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				return readOnlyEnsemble{conn}, err
			}
		},
		"pass the broker's credentials": func(h *Host) {
			h.ZooKeeper.Dial = func(context.Context, string) (net.Conn, error) { return nil, zkclient.ErrLogin }
		},
		"cannot use the node's certificate": func(h *Host) { putFile(t, "corrupt", h.disks[0].data(keysFile)) },
		"address already in use":            func(h *Host) { h.Config.ClusterListen = openPort(t).String() },
	} {
		h := newHost(t)
		change(h)
		_, err := h.Rollback(t.Context())
		expectError(t, err, refusal)
		h = restarted(t, h)
		noError(t, h.mayStart())
		expectOneUsableSystem(t, h)
	}
}

func TestZooKeeperHostFindsTheOnlyChroot(t *testing.T) {
	h := reopenHost(t, t.TempDir())
	h.ZooKeeperOnly = true
	z := &zktest.Server{Tree: &zkclient.Tree{Nodes: map[string]zkclient.Node{"/": {}}}}
	putZnode(z, "/kafka/controller_epoch", "1")
	putZnode(z, "/kafka/brokers/topics", "")
	chroot, err := h.newPlanner().chroot(z.Tree)
	noError(t, err)
	expectEqual(t, chroot, "/kafka")
}

func TestUnregisteredVoterDoesNotBlockARollback(t *testing.T) {
	view := state.NewImporter(state.ImportHeader{ClusterID: "c"}).Finish().View()
	var findings Findings
	reopenHost(t, t.TempDir()).newRollback().requireVoters(view, []id.DirectoryID{"removed"}, nil, &findings)
	expectFindings(t, findings)
}
