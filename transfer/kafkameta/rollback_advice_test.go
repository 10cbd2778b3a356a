package kafkameta

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// restarts reports whether a line of the plan's restart list ends with the text.
func restarts(r *Rollback, text string) bool {
	return slices.ContainsFunc(r.Restart, func(line string) bool { return strings.HasSuffix(line, text) })
}

func TestOnlyMembersOfANewGroupProtocolMustRestart(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`put_group{group:"new" generation:1 state:GROUP_STABLE protocol_type:"consumer" protocol:"uniform" consumer:true
		members{id:"m" session_ms:45000 rebalance_ms:60000 consumer{epoch:1 topics:"events"}}}`)
	equal(t, "only the KIP-848 group is listed", restarts(s.plan(in.Cluster, "2.8.2"), "supports: new"), true)
}

func TestOnlyProducersWithAnEpochPerTransactionMustRestart(t *testing.T) {
	// Transactional ID "p" gets producer ID 3000. Its transactions have no partitions, and so await no markers.
	const initialize = `init_transactional_id{id:"p" producer:-1 timeout_ms:1000}`
	const recoverEpoch = `init_transactional_id{id:"p" producer:3000 epoch:0 timeout_ms:1000}` // KIP-360
	const commitAndBump = `end_transaction{id:"p" producer:3000 commit:true next_epoch:true}`
	const timeOut = `end_transaction{id:"p" producer:3000 next_epoch:true}`
	begin := func(epoch int) string {
		return fmt.Sprintf(`stage_offsets{id:"p" producer:3000 epoch:%d offsets{group:"g" generation:-1 items{topic:"events" offset:1}}}`, epoch)
	}
	for name, c := range map[string]struct {
		commands []string
		listed   bool
	}{
		"protocol 2":                         {[]string{initialize, begin(0), commitAndBump}, true},
		"protocol 1, recovered from timeout": {[]string{initialize, begin(0), timeOut, recoverEpoch}, false},
		"protocol 1, open in a bumped epoch": {[]string{initialize, recoverEpoch, begin(1)}, false},
	} {
		in := sourceInput(t, sourceTree(nil))
		s := adopt(t, in)
		s.apply(c.commands...)
		equal(t, name, restarts(s.plan(in.Cluster, "2.8.2"), "(KIP-890): p"), c.listed)
	}
}

func TestCompletedRestoreDoesNotBlockRollback(t *testing.T) {
	const topicID = "a restored topic"
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	s.apply(`register_broker{directory_id:"d1" wanted_id:1 max_level:99 keeps_log:true}`)
	topic, _ := s.View().Topic("events")
	restored := &pb.RestoredTopic{Source: "events", Name: "restored", TopicId: []byte(topicID), Partitions: []*pb.RestoredPartition{{Replicas: []int32{1}, End: 1}}}
	restore := &pb.RestoreBackup{Point: "p", Snapshot: s.View().TopicSnapshot(topic), Topics: []*pb.RestoredTopic{restored}}
	s.apply(prototext.Format(&pb.Command{Body: &pb.Command_RestoreBackup{RestoreBackup: restore}}))
	fails(t, blockers(s.plan(in.Cluster, "1.1.1").Findings), "still being restored")
	broker, _ := s.View().Broker(1)
	s.apply(fmt.Sprintf(`level:%d replicas_restored{broker:1 broker_epoch:%d partitions{topic_id:%q partitions:0}}`, state.MinServedLevel, broker.Epoch, topicID))
	check(t, blockers(s.plan(in.Cluster, "1.1.1").Findings))
}

func TestNewTopLevelZnodeIsReportedOnlyIfThereIsAChroot(t *testing.T) {
	for chroot, reported := range map[string]bool{"/kafka": true, "": false} {
		in := sourceInput(t, sourceTree(nil))
		s := adopt(t, in)
		s.apply(`create_znode{path:"/new"}`)
		in.Cluster.ClusterID = in.Cluster.ID() // it would otherwise change with the chroot
		in.Cluster.Chroot = chroot
		r := s.plan(in.Cluster, "1.1.1")
		_, planned := r.Znodes["/new"]
		equal(t, "the znode is planned", planned, true)
		equal(t, "warning with the chroot "+chroot, mentions(r.Findings, "outside the chroot"), reported)
	}
}
