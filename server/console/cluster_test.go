package console

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestClusterPageShowsTheWarningsOfTheDoctor(t *testing.T) {
	n := newNode(t)
	open := serve(t, n, nil)
	n.reports[0].OldFiles = "a note"
	assertPage(t, "a note", open("/", ""), 200, "The cluster is healthy", "!a note")
	n.reports[0].Warnings = []string{"data will not last"}
	n.reports[1].Warnings = []string{"data will not last", "run `barnabas <i>` for `<b>`"}
	assertPage(t, "warnings", open("/", ""), 200, "The cluster is serving, with 3 warnings", "!is healthy",
		"Brokers 1, 2</strong> configuration: data will not last.", "run <code>barnabas &lt;i&gt;</code> for `&lt;b&gt;`.", "!lists the others")
	n.reports[0].Reasons = []admin.Reason{{Name: "disk", Detail: "it is full"}}
	assertPage(t, "a problem too", open("/", ""), 200, "1 problem needs attention", "data will not last")
	n.reports[0].Warnings = strings.Split("abcdefghij", "")
	assertPage(t, "many warnings", open("/", ""), 200, "12 more warnings", "lists the others", "!data will not last")
}

func TestClusterPageFoldsSimilarWarnings(t *testing.T) {
	n := newNode(t)
	n.reports[0].Warnings = []string{"/tmp/a is temporary", "another"}
	n.reports[1].Warnings = []string{"/tmp/b is temporary"}
	assertPage(t, "two paths", serve(t, n, nil)("/", ""), 200, "with 3 warnings",
		"/tmp/a is temporary.<details><summary>1 similar warning</summary><p><strong>Broker 2</strong> configuration: /tmp/b is temporary.")
}

func TestClusterPageCountsEveryWarningOfTheDoctor(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.reports[0].UncoveredHosts = []string{"listener SSL"}
	node := stalledNode{n, []display.Stall{{Group: "frozen", Topic: "t", Lag: 70, Seconds: 300}}}
	send := startWith(t, n, nil, New(node, true, slog.New(slog.DiscardHandler)))
	if ofDoctor := strings.Count(send("GET", "/v1/checkup", "", "").Body.String(), `"care"`); ofDoctor != 3 {
		t.Errorf("the doctor has %d warnings, want 3", ofDoctor)
	}
	assertPage(t, "the page", send("GET", "/", "", ""), 200, "with 3 warnings", "Group frozen</strong> 1 partition stalled")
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
