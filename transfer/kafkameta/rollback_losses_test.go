package kafkameta

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// printedLosses returns the values of --accept-loss that the blockers suggest.
func printedLosses(all []Finding) (names []string) {
	for _, match := range regexp.MustCompile("--accept-loss ([^ `]+)").FindAllStringSubmatch(fmt.Sprint(blockers(all)), -1) {
		names = append(names, match[1])
	}
	return names
}

func TestPrintedFlagsEndTheBlockersThatProtectData(t *testing.T) {
	const malformed = "/kafka-acl/Topic/events"
	in := sourceInput(t, sourceTree(nil))
	s := adopt(t, in)
	topic, _ := s.View().Topic("events")
	restore := &pb.RestoreBackup{Point: "p", Snapshot: s.View().TopicSnapshot(topic), Topics: []*pb.RestoredTopic{{
		Source: "events", Name: "restored", TopicId: []byte("a restored topic"), Partitions: []*pb.RestoredPartition{{Replicas: []int32{1}, End: 1}},
	}}}
	s.apply(prototext.Format(&pb.Command{Body: &pb.Command_RestoreBackup{RestoreBackup: restore}}),
		`set_config{type:"topics" name:"events" entries{name:"remote.storage.enable" value:"true"} entries{name:"local.retention.ms" value:"5"}}`,
		`create_znode{path:"/kafka-acl"}`, `create_znode{path:"/kafka-acl/Topic"}`, `create_znode{path:"`+malformed+`" data:"{"}`)
	plan := func(accepted ...string) *Rollback {
		r, err := PlanRollback(s.View(), RollbackInput{Source: in.Cluster, Release: "3.9", Present: brokerIDs{0, 1, 2}, AcceptedLosses: accepted})
		check(t, err)
		return r
	}
	printed := printedLosses(plan().Findings)
	equal(t, "printed", printed, []string{malformed, "events", "restored"})
	equal(t, "after one is accepted", printedLosses(plan("events").Findings), []string{malformed, "restored"})

	r := plan(printed...)
	check(t, blockers(r.Findings))
	for _, problem := range []string{"ACL znodes are malformed", "tiered topics: events", "still being restored: restored"} {
		equal(t, "warning: "+problem, mentions(r.Findings, problem), true)
	}
	_, planned := r.Znodes["/kafka"+malformed]
	equal(t, "the malformed znode is planned", planned, false)
	config := string(r.Znodes["/kafka/config/topics/events"].Data)
	equal(t, "tiering in "+config, strings.Contains(config, "remote.") || strings.Contains(config, "local."), false)
	equal(t, "brokers that have all of the restored partition", r.Holders["restored-0"].Candidates, nil)

	equal(t, "known names are reported", mentions(r.Findings, "--accept-loss takes"), false)
	equal(t, "an unknown name is reported", mentions(plan("events,restored").Findings, "these names: events,restored"), true)
}
