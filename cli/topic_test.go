package cli

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
)

// The broker's error message replaces the generic description of the error code.
func TestErrorText(t *testing.T) {
	for _, c := range []struct {
		err           error
		message, want string
	}{
		{kerr.InvalidConfig, "invalid value 1", "INVALID_CONFIG: invalid value 1"},
		{kerr.InvalidConfig, "", kerr.InvalidConfig.Error()},
		{errors.New("cut off"), "by whom", "cut off: by whom"},
		{errors.New("cut off by whom"), "by whom", "cut off by whom"},
	} {
		if got := output.ErrorText(c.err, c.message); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// trim and produce explain why a compacted topic rejects them, because the protocol or the client
// library provides only an error code.
func TestCompactedTopicErrorsAreExplained(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DeleteRecords), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
		resp.Topics = []kmsg.DeleteRecordsResponseTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsResponseTopicPartition{{LowWatermark: -1, ErrorCode: kerr.PolicyViolation.Code}}}}
		return resp, nil, true
	})
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := req.(*kmsg.ProduceRequest).Topics[0]
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidRecord.Code}}}}
		return resp, nil, true
	})
	if r := run(t, "", "topic", "trim", "t", "--to", "latest", "-b", c.ListenAddrs()[0]); !strings.Contains(r.err, "cleanup.policy is compact") {
		t.Errorf("trim: %+v", r)
	}
	if r := run(t, "line\n", "produce", "-t", "t", "-b", c.ListenAddrs()[0]); r.failure == nil || !strings.Contains(r.failure.Error(), "need a key (--key)") {
		t.Errorf("produce: %+v", r)
	}
}

// Trimming a missing partition, or beyond the log end offset, fails and deletes nothing.
func TestTrim(t *testing.T) {
	addr := fakeCluster(t)
	mustRun(t, "", "topic", "create", "t", "-p", "2", "-r", "1", "-b", addr)
	for _, p := range []string{"0", "1"} {
		mustRun(t, "a\nb\nc\nd\n", "produce", "-t", "t", "-p", p, "-b", addr)
	}
	for _, c := range []struct{ what, to, want string }{
		{"t:0", "5", "t-0 ends at 4"},
		{"t", "100000", "ends at 4"},
		{"t:9", "1", "no partition 9"},
		{"t:1,9", "1", "no partition 9"},
	} {
		if r := run(t, "", "topic", "trim", c.what, "--to", c.to, "-b", addr); r.failure == nil || !strings.Contains(r.failure.Error(), c.want) {
			t.Errorf("%s to %s: %+v", c.what, c.to, r)
		}
	}
	if got := mustRun(t, "", "topic", "trim", "t:1", "--to", "4", "-b", addr); got != "trimmed t-1: log start offset is 4\n" {
		t.Errorf("%q", got)
	}
	if got := mustRun(t, "", "topic", "trim", "t", "--to", "1", "-b", addr, "-o", "json"); !strings.Contains(got, `"begins": 1`) || !strings.Contains(got, `"begins": 4`) {
		t.Errorf("wrong log start offsets: %s", got)
	}
}

func TestDescribeShowsSizes(t *testing.T) {
	addr := fakeCluster(t)
	mustRun(t, "", "topic", "create", "t", "-p", "2", "-r", "1", "-b", addr)
	mustRun(t, "a\n", "produce", "-t", "t", "-p", "1", "-b", addr)
	if got := mustRun(t, "", "topic", "describe", "t", "-b", addr); !regexp.MustCompile(`BYTES +START +END\n.* 0 +\d+ +\d+\n.* [1-9]\d+ +\d+ +\d+\n`).MatchString(got) {
		t.Error(got)
	}
}
