package migrate

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// withMetadata makes a state both the adopted one and the node's present one.
func withMetadata(t *testing.T, h *Host, s *state.State) {
	var snapshot bytes.Buffer
	_, err := s.Snapshot().WriteTo(&snapshot)
	noError(t, err)
	noError(t, writePacked(h.file(adoptionFile), decision[adoption]{Value: &adoption{Snapshot: snapshot.Bytes()}}))
	members := []raftmeta.Member{{ID: "d1001", Addr: "127.0.0.1:1", Voter: true}}
	noError(t, raftmeta.Seed(h.disks[0].data(raftDir), &snapshot, members, slog.New(slog.DiscardHandler)))
}

func TestFinishListsScaledLimitsAndSeparateGroups(t *testing.T) {
	h := hostIn(t, started)
	putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
	kafka := &kafkameta.Cluster{Configs: map[string]map[string]map[string]string{"topics": {"own": {"retention.bytes": "400"}}}}
	noError(t, writePacked(h.file(offerFile), adoptionOffer{Cluster: kafka, Properties: settingsOf("log.retention.bytes=1000")}))
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1001, Directory: "d1001"})
	for i, topic := range []struct {
		name, limit string
		scaled      int64
	}{{"inherited", "1350", 1350}, {"own", "400", 540}, {"unscaled", "7", 0}} {
		noError(t, im.AddTopic(topic.name, id.TopicID{byte(i + 1)}, []state.Partition{{Replicas: []id.BrokerID{1001}}}))
		noError(t, im.AddConfig("topics", topic.name, map[string]string{"retention.bytes": topic.limit}))
		im.SetScaledLimit(topic.name, topic.scaled)
	}
	noError(t, im.AddConfig(state.GroupConfigs, "bob's job", map[string]string{"legacy.sides": "separate"}))
	for _, group := range []string{"bob's job", "shared"} {
		noError(t, im.AddZnode(state.GroupDir(group), state.Znode{}, false, 0))
		im.AddGroup(state.Group{Name: group})
	}
	withMetadata(t, h, im.Finish())

	for range 2 { // the first call deletes the files that have Kafka's values
		report, err := restarted(t, h).finishConfirmed(t.Context())
		noError(t, err)
		expectEqual(t, report.Findings, nil)
		expectEqual(t, report.SeparateGroups, []string{"bob's job"})
		expectMentions(t, report, "topics:\n  inherited: from 1000 to 1350\n  own: from 400 to 540, but it has been changed since\nFor each",
			"the topic's own setting, and your configuration management must adopt it",
			`  barnabas group join-sides 'bob'\''s job'`+"\n", "only to Kafka needs --offsets kafka")
	}
}

func TestJoinCommandEscapesControlCharacters(t *testing.T) {
	expectEqual(t, strings.Contains(describeSeparateGroups([]string{"a\x1b\n"}), `join-sides $'a\x1b\x0a'`), true)
}

func TestFinishSucceedsWithoutItsLists(t *testing.T) {
	h := switchedBroker(t)
	putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
	report, err := h.finishConfirmed(t.Context())
	noError(t, err)
	expectEqual(t, strings.HasSuffix(report.String(), "and so can lose records.\n"), true)

	noError(t, os.RemoveAll(h.disks[0].data(raftDir)))
	report, err = h.finishConfirmed(t.Context())
	noError(t, err)
	expectMentions(t, report, "warning: cannot list the scaled limits")
}
