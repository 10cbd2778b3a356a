package groupcoord

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestLongStringsBetweenNodes(t *testing.T) {
	long := strings.Repeat("x", state.MaxText+1)
	request := &core.Request{Kafka: &core.KafkaRequest{Body: &kmsg.DescribeGroupsRequest{Groups: []string{long}}}}
	if _, err := encodeRequest(request); err == nil {
		t.Error("a request with a long string was encoded")
	}
	b, err := (&reply{answer: &kmsg.DescribeGroupsResponse{Groups: []kmsg.DescribeGroupsResponseGroup{
		{Group: "a", Members: []kmsg.DescribeGroupsResponseGroupMember{{MemberID: long}}}, {Group: "b"}}}}).encode()
	if err != nil {
		t.Fatal(err)
	}
	re, err := decodeReply(request, b)
	if err != nil {
		t.Fatal(err)
	}
	if got := re.answer.(*kmsg.DescribeGroupsResponse).Groups; len(got) != 2 || got[0].ErrorCode == 0 || got[1].ErrorCode != 0 {
		t.Errorf("%.100v", got)
	}
}
