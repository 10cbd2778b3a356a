package migrate

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// These tests roll back while no node runs.

// acceptPrintedLosses passes the values of --accept-loss that a refusal suggests.
func acceptPrintedLosses(t *testing.T, h *Host, refusal error) {
	t.Helper()
	expectError(t, refusal, "--accept-loss")
	for _, match := range regexp.MustCompile("--accept-loss ([^ `]+)").FindAllStringSubmatch(refusal.Error(), -1) {
		h.AcceptedLosses = append(h.AcceptedLosses, match[1])
	}
}

func TestLostOnlyLogReturnsEmptyWithThePrintedFlag(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *Host){
		"with its disk": loseDiskWithReplica,
		"alone": func(t *testing.T, h *Host) {
			noError(t, os.Rename(h.disks[0].data(partitionsDir, "a-0"), h.disks[0].data("lost")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := servingBroker(t)
			lose(t, h)
			_, err := h.Rollback(t.Context())
			expectError(t, err, "--accept-loss a`")
			acceptPrintedLosses(t, h, dryRun(t, h).Findings.Err())
			noError(t, dryRun(t, h).Findings.Err())
			report, err := h.Rollback(t.Context())
			noError(t, err)
			expectMentions(t, report, "a-0 returns empty")
			expectEqual(t, exists(filepath.Join(h.disks[0].source, "a-0", segment)), true)
			expectRecord(t, h.disks[0].work(retiredDir, "0", "data", "lost"))
		})
	}
}

func TestCorruptOnlyLogReturnsWithThePrintedFlag(t *testing.T) {
	h := servingBroker(t)
	dir := h.disks[0].data(partitionsDir, "a-0")
	putFile(t, "", dir, "00000000000000000001.log") // so that the corruption is no torn tail
	data, err := os.ReadFile(filepath.Join(dir, segment))
	noError(t, errors.Join(err, os.Remove(filepath.Join(dir, segment)))) // it is a link to Kafka's
	putFile(t, string(bytes.Replace(data, []byte("first"), []byte("worst"), 1)), dir, segment)
	_, err = h.Rollback(t.Context())
	expectError(t, err, "`barnabas data set-aside "+dir+"`")
	acceptPrintedLosses(t, h, err)
	report, err := h.Rollback(t.Context())
	noError(t, err)
	expectMentions(t, report, "topic a: partitions that lose the rest of each corrupt segment: 1")
}

func TestInterruptedMoveBetweenDisksUsesTheMoreAdvancedLog(t *testing.T) {
	withRecord := servingBroker(t).disks[0].data(partitionsDir, "a-0")
	view, _ := finalState(t)
	for advanced := range 2 {
		h := hostIn(t, started)
		h.record.Node = 1001
		for i, d := range h.disks {
			dir := d.data(partitionsDir, "a-0")
			putFile(t, "", dir, segment)
			if i == advanced {
				noError(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(withRecord))))
			}
			noError(t, log.WriteMetadata(vfs.OS(), dir, id.TopicID{1}))
		}
		replicas, err := h.newRollback().localReplicas(view)
		noError(t, err)
		expectEqual(t, []int{len(replicas[advanced]), len(replicas[1-advanced])}, []int{1, 0})
	}
}

// proposeFor returns the proposal of the brokers 1, 2 and 1001 for a-0, which is being moved if there is
// a target. ends has the end offset of each log that exists.
func proposeFor(
	t *testing.T, row state.Partition, ends map[id.BrokerID]id.Offset, change func(id.BrokerID, *rollbackOffer), target ...int32,
) (*rollback, *rollbackDecision, error) {
	h := hostIn(t, started)
	withEnsemble(t, h)
	noError(t, os.RemoveAll(h.disks[1].data(partitionsDir, "a-0")))
	h.record.Rollback = &rollbackPort{Peers: map[id.BrokerID]string{1: "", 2: "", 1001: ""}}
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	for _, b := range []id.BrokerID{1, 2, 9, 1001} {
		im.AddBroker(state.Broker{ID: b, Directory: id.DirectoryID(fmt.Sprint("d", b))})
	}
	topicID := id.TopicID{1}
	noError(t, im.AddTopic("a", topicID, []state.Partition{row}))
	s := im.Finish()
	if target != nil {
		move := &statepb.ReassignPartitions{Reassignments: []*statepb.Reassignment{{TopicId: topicID[:], Replicas: target}}}
		command := &statepb.Command{Version: state.CommandVersion, Body: &statepb.Command_ReassignPartitions{ReassignPartitions: move}}
		entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{command}})
		noError(t, err)
		s.Apply(s.View().Index()+1, s.View().Term(), entry)
	}
	var snapshot bytes.Buffer
	_, err := s.Snapshot().WriteTo(&snapshot)
	noError(t, err)
	rb := h.newRollback()
	d, err := rb.proposeRollback(t.Context(), func(b id.BrokerID) (*rollbackOffer, error) {
		offer := &rollbackOffer{Index: 1, Snapshot: snapshot.Bytes(), TopicIDs: map[string]id.TopicID{"a": {1}}}
		if end, exists := ends[b]; exists {
			offer.Logs = map[string]kafkalog.Position{"a-0": {End: end, Epochs: []log.EpochStart{{}}}}
		}
		if change != nil {
			change(b, offer)
		}
		return offer, nil
	})
	return rb, d, err
}

func TestOnlyALogWithAllCommittedRecordsReplacesTheLeaders(t *testing.T) {
	type ids = []id.BrokerID
	type ends = map[id.BrokerID]id.Offset
	accept := func(b id.BrokerID, offer *rollbackOffer) {
		if b == 2 {
			offer.AcceptedLosses = []string{"a"}
		}
	}
	namesake := func(b id.BrokerID, offer *rollbackOffer) {
		if b == 2 {
			offer.TopicIDs["a"] = id.TopicID{2}
		}
	}
	inSync := state.Partition{Replicas: ids{1, 2, 1001}, ISR: ids{1, 2}, Leader: 1}
	absent := state.Partition{Replicas: ids{9}, ISR: ids{9}, Leader: 9}
	for name, c := range map[string]struct {
		row    state.Partition
		ends   ends
		change func(id.BrokerID, *rollbackOffer)
		want   string // the source and the warnings, or "" for a refusal
	}{
		"an in-sync follower":      {inSync, ends{2: 5, 1001: 7}, nil, "2 "},
		"a deleted topic's log":    {inSync, ends{2: 5}, namesake, ""},
		"a lagging follower":       {inSync, ends{1001: 3}, nil, ""},
		"an accepted lagging one":  {inSync, ends{1001: 3}, accept, "1001 warning: a-0 returns with the offsets 0 to 2 of broker 1001's log, which may not be all\n"},
		"an operator's copy":       {absent, ends{2: 5}, nil, ""},
		"the newest accepted copy": {absent, ends{1: 3, 2: 5}, accept, "2 warning: a-0 returns with the offsets 0 to 4 of broker 2's log, which may not be all\n"},
		"no copy":                  {absent, nil, accept, "1 warning: a-0 returns empty\n"},
	} {
		t.Run(name, func(t *testing.T) {
			_, d, err := proposeFor(t, c.row, c.ends, c.change)
			if c.want == "" {
				expectError(t, err, "`--accept-loss a`")
				return
			}
			noError(t, err)
			_, plan, err := d.plan()
			noError(t, err)
			var findings Findings
			d.warnOfUnverifiedLogs(&findings)
			expectEqual(t, fmt.Sprintf("%d %s", d.source(plan, "a", 0), findings), c.want)
		})
	}
}

func TestLeaderThatAMoveRemovesSuppliesItsLogAndExportsNone(t *testing.T) {
	type ids = []id.BrokerID
	row := state.Partition{Replicas: ids{1001, 2, 1}, ISR: ids{1001, 1}, Leader: 1001}
	ends := map[id.BrokerID]id.Offset{1: 5, 2: 1, 1001: 6}
	rb, d, err := proposeFor(t, row, ends, nil, 1)
	noError(t, err)
	expectEqual(t, d.Sources["a-0"], 1001)
	var report RollbackReport
	layout, err := (&rollbackRun{rollback: rb}).layOut(d, &report)
	noError(t, err)
	expectEqual(t, len(slices.Concat(layout.replicas...)), 0)
	var result RollbackReport
	result.add(&report)
	expectMentions(t, &result, "replicas: a-0 returns on broker 1, because its move has copied all records\n")

	// Corruption makes a log seem shorter, and only an export would reveal it.
	_, d, err = proposeFor(t, row, map[id.BrokerID]id.Offset{1: 5, 1001: 2}, nil, 1)
	noError(t, err)
	expectEqual(t, d.Sources["a-0"], 1)
}

func TestMissingLogBlocksOnlyIfNoOtherBrokerHasAllRecords(t *testing.T) {
	type ids = []id.BrokerID
	rb := &rollback{Site: &Site{}}
	rb.record.Node = 1
	port := &rollbackPort{Peers: map[id.BrokerID]string{1: "a", 2: "b"}}
	for _, c := range []struct {
		row  state.Partition
		want bool
	}{
		{state.Partition{ISR: ids{1, 2}}, false},
		{state.Partition{ISR: ids{9}}, false}, // the plan reports that
		{state.Partition{ISR: ids{1}}, true},
		{state.Partition{ISR: ids{1, 9}}, true},
		{state.Partition{ISR: ids{2}, Unsure: true}, true},
		{state.Partition{}, true},
	} {
		c.row.Replicas = ids{1, 2, 9}
		expectEqual(t, rb.mayBeOnlyHolder(&c.row, port), c.want)
	}
}

func TestNodeWithoutMetadataIsLeftOut(t *testing.T) {
	h := servingBroker(t)
	noError(t, errors.Join(os.RemoveAll(h.disks[0].data(raftDir)), os.Mkdir(h.disks[0].data(raftDir), 0o700)))
	_, err := h.PreviewRollback(t.Context())
	expectError(t, err, "pass --without 1001 ")
	_, err = h.Rollback(t.Context())
	expectError(t, err, "pass --without 1001 ")

	h.ZooKeeperOnly = true
	expectError(t, runStep(t, h, switchover.StepPlan, io.Discard), "or roll back manually")
}

func TestProposalHasTheFileOfEachBroker(t *testing.T) {
	files := map[id.BrokerID]map[string]string{1: {"log.cleaner.threads": "4"}, 2: {}, 1001: {}}
	row := state.Partition{Replicas: []id.BrokerID{1}, ISR: []id.BrokerID{1}, Leader: 1}
	_, d, err := proposeFor(t, row, map[id.BrokerID]id.Offset{1: 5}, func(b id.BrokerID, offer *rollbackOffer) { offer.File = files[b] })
	noError(t, err)
	expectEqual(t, fmt.Sprint(d.Input.Files), fmt.Sprint(files))
}
