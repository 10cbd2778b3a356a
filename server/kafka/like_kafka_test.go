package kafka

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

// The expected values in this file are those of Kafka 4.4.

func startWithTopicT(t *testing.T, static map[string]string) (*fixture, *client) {
	f := start(t, func(c *Config) { c.Static = static })
	f.raiseLevel(t)
	f.meta.mustApply(t, createT())
	return f, f.dial(t)
}

func TestUnknownGroupErrors(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	for _, group := range []string{"g", ""} {
		for version, want := range map[int16]*kerr.Error{8: kerr.IllegalGeneration, 9: kerr.GroupIDNotFound} {
			req := commitRequest(version, "m", 1)
			req.Group = group
			if got := roundTrip[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode; got != want.Code {
				t.Errorf("commit v%d to %q: error %d, want %v", version, group, got, want)
			}
		}
		if got := deleteGroup(c, 2, group); got != kerr.GroupIDNotFound.Code {
			t.Errorf("deleting %q: error %d", group, got)
		}
		got := roundTrip[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{group}}).Groups[0]
		if got.ErrorCode != kerr.GroupIDNotFound.Code || *got.ErrorMessage != "Group "+group+" not found." {
			t.Errorf("describing %q: %+v", group, got)
		}
	}
}

func TestCreatePartitionsSaysThatNothingIsToDo(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	createTopic(c, 5, "two", 2, 1, nil)
	req := &kmsg.CreatePartitionsRequest{Version: 1, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "two", Count: 2}}}
	if got := *roundTrip[*kmsg.CreatePartitionsResponse](c, req).Topics[0].ErrorMessage; got != "Topic already has 2 partition(s)." {
		t.Error(got)
	}
}

func TestDisabledProtocolRejectsOnlyNewGroups(t *testing.T) {
	static := map[string]string{}
	f, _ := startWithTopicT(t, static)
	join := func(group, member string) int16 {
		return askAs[*kmsg.ConsumerGroupHeartbeatResponse](t, f, annAtHost1, &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: member,
			RebalanceTimeoutMillis: 1000, SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}).ErrorCode
	}
	before := join("old", "a")
	static["group.coordinator.rebalance.protocols"] = "classic, STREAMS"
	if old, fresh := join("old", "b"), join("new", "a"); before != 0 || old != 0 || fresh != kerr.UnsupportedVersion.Code {
		t.Errorf("errors: %d while enabled, then %d in the existing group and %d in a new one", before, old, fresh)
	}
}

func TestConfiguredShareSessionLimit(t *testing.T) {
	f, _ := startWithTopicT(t, map[string]string{"group.share.max.share.sessions": "2"})
	for i, want := range []int16{0, 0, kerr.ShareSessionLimitReached.Code} {
		if got := askAs[*shareFetchResponse](t, f, annAtHost1, shareFetchOf(fmt.Sprint(i), beginSession, 0, 1)).ErrorCode; got != want {
			t.Errorf("session %d: error %d, want %d", i, got, want)
		}
	}
}

func TestQuotaOfAClientNamedDefault(t *testing.T) {
	f, c := startWithTopicT(t, nil)
	setQuota(c, quotaClient, "<default>", quota.Produced, 1000)
	for client, want := range map[string]bool{"<default>": true, "other": false} {
		if _, _, limited := quota.FromView(f.meta.View(), nil).Of(quota.Produced, "ann", client); limited != want {
			t.Errorf("client %s has a quota: %t", client, limited)
		}
	}
	got := roundTrip[*kmsg.DescribeClientQuotasResponse](c, &kmsg.DescribeClientQuotasRequest{Version: 1}).Entries[0].Entity[0]
	if got.Name == nil || *got.Name != "<default>" {
		t.Errorf("described as %+v", got)
	}
}

func TestDurationFilterKeepsIDsWithoutAnOpenTransaction(t *testing.T) {
	_, c := startWithTopicT(t, nil)
	initProducer(c, "idle")
	got := roundTrip[*kmsg.ListTransactionsResponse](c, &kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: time.Hour.Milliseconds()})
	if len(got.TransactionStates) != 1 {
		t.Errorf("%+v", got)
	}
}

func TestLogDirsAreDescribedByAbsolutePath(t *testing.T) {
	f := start(t, nil)
	f.parts.disks = []partition.DiskInfo{{Dir: "relative"}}
	got := roundTrip[*kmsg.DescribeLogDirsResponse](f.dial(t), &kmsg.DescribeLogDirsRequest{Version: 4}).Dirs[0].Dir
	if !filepath.IsAbs(got) || filepath.Base(got) != "relative" {
		t.Error(got)
	}
}
