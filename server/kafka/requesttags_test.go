package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestWhichDeletionsOfAGroupIncludeItsOffsetsInZooKeeper(t *testing.T) {
	const upgrading, upgraded = state.MaxLevel - 1, state.MaxLevel
	for name, test := range map[string]struct {
		level           uint32
		clientID        string
		tagged, deletes bool
	}{
		"tag":                      {upgraded, "app", true, true},
		"tag during an upgrade":    {upgrading, "app", true, true},
		"no tag":                   {upgraded, "app", false, false},
		"no tag during an upgrade": {upgrading, "app", false, false},
		"0.11.0's, afterwards":     {upgraded, kafkaext.CLIID, false, true},
		"0.11.0's command line":    {upgrading, kafkaext.CLIID, false, true},
		"0.11.0's console":         {upgrading, kafkaext.ConsoleID, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, nil)
			f.meta.raise(t, test.level)
			createTopic(f.dial(t), 5, "t", 1, 1, nil)
			for partition, from := range []statepb.OffsetOrigin{statepb.OffsetOrigin_ORIGIN_ZNODE, statepb.OffsetOrigin_ORIGIN_KAFKA} {
				f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{
					Group: "g", Generation: -1, From: from, Items: []*statepb.OffsetItem{{Topic: "t", Offset: int64(1 + partition)}},
				}}})
			}
			cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.ClientID(test.clientID))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			req := &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}
			if test.tagged {
				req.UnknownTags.Set(kafkaext.WholeGroupTag, nil)
			}
			resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
			if err != nil || resp.Groups[0].ErrorCode != 0 {
				t.Fatalf("%+v, %v", resp, err)
			}
			if _, kept := f.meta.View().Znode("/consumers/g/offsets/t/0"); kept == test.deletes {
				t.Errorf("the offset's znode exists: %v", kept)
			}
		})
	}
}

func TestWhichCommitsDeclareAReset(t *testing.T) {
	for _, test := range []struct {
		version       int16
		clientID      string
		tagged, reset bool
	}{
		{8, "app", true, true},
		{8, "app", false, false},
		{8, kafkaext.CLIID, false, true},
		{0, kafkaext.CLIID, false, true},
		{0, "app", false, false},
		{8, "adminclient-1", false, true},
	} {
		req := &kmsg.OffsetCommitRequest{Version: test.version}
		if test.tagged {
			req.UnknownTags.Set(kafkaext.ResetTag, nil)
		}
		c := &call{version: test.version, clientID: test.clientID}
		c.readTags(req)
		if got := c.declaresReset(); got != test.reset {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
