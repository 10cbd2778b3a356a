package kafka

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func fakeQuorum(context.Context) Quorum {
	return Quorum{Leader: 1, Term: 7, Index: 90, Members: []QuorumMember{
		{Broker: 1, Directory: "AAAAAAAAAAAAAAAAAAAAAQ", Votes: true, Answers: true, Index: 90}, {Broker: 2, Votes: true},
		{Broker: -1, Answers: true, Index: 80},
	}}
}

// DescribeQuorum reports the voters and observers with their progress, for the metadata partition
// only.
func TestDescribeQuorum(t *testing.T) {
	f := start(t, nil)
	req := &kmsg.DescribeQuorumRequest{Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}, {Partition: 1}}}}}
	got := roundTrip[*kmsg.DescribeQuorumResponse](f.dial(t), req)
	if got.ErrorCode != 0 || len(got.Topics) != 1 || len(got.Topics[0].Partitions) != 2 {
		t.Fatalf("%+v", got)
	}
	q, other := got.Topics[0].Partitions[0], got.Topics[0].Partitions[1]
	if q.LeaderID != 1 || q.LeaderEpoch != 7 || q.HighWatermark != 90 || len(q.CurrentVoters) != 2 || len(q.Observers) != 1 {
		t.Fatalf("%+v", q)
	}
	one, two, three := q.CurrentVoters[0], q.CurrentVoters[1], q.Observers[0]
	if one.LogEndOffset != 90 || one.LastFetchTimestamp <= 0 || one.LastCaughtUpTimestamp <= 0 || one.ReplicaDirectoryID[15] != 1 {
		t.Errorf("a voter: %+v", one)
	}
	if two.ReplicaID != 2 || two.LogEndOffset != -1 || two.LastFetchTimestamp != -1 || two.LastCaughtUpTimestamp != -1 {
		t.Errorf("unreachable voter: %+v", two)
	}
	if three.ReplicaID != -1 || three.LastFetchTimestamp <= 0 || three.LastCaughtUpTimestamp != -1 {
		t.Errorf("lagging observer: %+v", three)
	}
	if other.ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("another partition: %+v", other)
	}
}
