package source

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// sourceWithGroups describes a kfake broker that lists and returns groups as barnabas does at index 7, with names of 30 KB.
func sourceWithGroups(t *testing.T, groups int) *Cluster {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)
	fake.ControlKey(kmsg.ListGroups.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
		for n := range groups {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: fmt.Sprintf("%030000d", n)})
		}
		kafkaext.SetIndex(&resp.UnknownTags, 7)
		return resp, nil, true
	})
	topicID := fake.TopicInfo("t").TopicID
	fake.ControlKey(kmsg.OffsetFetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		if size := len(req.AppendTo(nil)); size > 4<<20 {
			t.Errorf("a request has %d bytes", size)
		}
		resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
		topics := []kmsg.OffsetFetchResponseGroupTopic{{Topic: "t", TopicID: topicID, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{}}}}
		for _, g := range req.(*kmsg.OffsetFetchRequest).Groups {
			resp.Groups = append(resp.Groups, kmsg.OffsetFetchResponseGroup{Group: g.Group, Topics: topics})
		}
		kafkaext.SetIndex(&resp.UnknownTags, 7)
		return resp, nil, true
	})
	client, err := Dial(t.Context(), &state.Mirror{Servers: fake.ListenAddrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	cluster, err := client.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return cluster
}

func TestGroupsThatExceedOneRequestAreReadWithoutAnIndex(t *testing.T) {
	for count, want := range map[int]id.Index{130: 7, 150: 0} {
		query := OffsetQuery{Topics: map[string]bool{"t": true}, Wants: func(string) bool { return true }}
		groups, index, failures := sourceWithGroups(t, count).OffsetsAt(t.Context(), query)
		if len(groups) != count || index != want || len(failures) > 0 {
			t.Errorf("read %d of %d groups at index %d, want %d; %d failures", len(groups), count, index, want, len(failures))
		}
	}
}
