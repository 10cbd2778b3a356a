package pages

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/console"
)

func TestClusterPageShowsTheWarningsOfTheDoctor(t *testing.T) {
	n := newNode(t)
	open := serve(t, n, nil)
	n.reports[0].OldFiles = "a note"
	assertPage(t, "a note", open("/", ""), 200, "The cluster is healthy", "!a note")
	n.reports[0].Warnings = []string{"data will not last"}
	n.reports[1].Warnings = []string{"data will not last", "run `barnabas <i>` for `<b>`"}
	assertPage(t, "warnings", open("/", ""), 200, "The cluster is serving, with 3 warnings", "!is healthy",
		"Broker 2</strong> configuration: data will not last.", "run <code>barnabas &lt;i&gt;</code> for `&lt;b&gt;`.", "!lists the others")
	n.reports[0].Reasons = []console.Reason{{Name: "disk", Detail: "it is full"}}
	assertPage(t, "a problem too", open("/", ""), 200, "1 problem needs attention", "data will not last")
	n.reports[0].Warnings = slices.Repeat([]string{"another"}, maxWarnings)
	assertPage(t, "many warnings", open("/", ""), 200, "12 warnings", "lists the others", "!data will not last")
}

func TestClusterPageListsEachMemberOfTheQuorumOnce(t *testing.T) {
	type members = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	quorum := kmsg.DescribeQuorumResponseTopicPartition{LeaderID: 1, LeaderEpoch: 7,
		CurrentVoters: members{{ReplicaID: 1, LogEndOffset: 900}}, Observers: members{{ReplicaID: 2, LogEndOffset: 123}}}
	n := newNode(t)
	n.respond = func(req kmsg.Request) kmsg.Response {
		if req.Key() != kmsg.DescribeQuorum.Int16() {
			return nil
		}
		topic := kmsg.DescribeQuorumResponseTopic{Partitions: []kmsg.DescribeQuorumResponseTopicPartition{quorum}}
		return &kmsg.DescribeQuorumResponse{Topics: []kmsg.DescribeQuorumResponseTopic{topic}}
	}
	open := serve(t, n, nil)
	assertPage(t, "registered members", open("/", ""), 200, ">777<", "Term 7", "!Unregistered")
	quorum.CurrentVoters = append(quorum.CurrentVoters, members{{ReplicaID: 9, LogEndOffset: -1}}...)
	assertPage(t, "another voter", open("/", ""), 200, "Unregistered member", ">9</th><td>voter</td>", ">unreachable<")
}
