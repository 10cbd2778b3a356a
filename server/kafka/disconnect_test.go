package kafka

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request stops proposing commands once its client disconnects. Proposals then return without
// waiting, so a request for thousands of topics would flood the metadata log.
func TestDisconnectStopsProposals(t *testing.T) {
	const many = 500
	var made []kmsg.CreateTopicsRequestTopic
	var drop []string
	var ask []kmsg.MetadataRequestTopic
	for i := range many {
		name := fmt.Sprint("new-", i)
		made = append(made, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1})
		ask = append(ask, kmsg.MetadataRequestTopic{Topic: &name})
		drop = append(drop, fmt.Sprint("old-", i))
	}
	for name, req := range map[string]kmsg.Request{
		"Metadata":     &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true, Topics: ask},
		"CreateTopics": &kmsg.CreateTopicsRequest{Version: 4, Topics: made},
		"DeleteTopics": &kmsg.DeleteTopicsRequest{Version: 4, TopicNames: drop},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, nil)
			for i, name := range drop {
				c := createT()
				c.GetCreateTopic().Name, c.GetCreateTopic().TopicId = name, fmt.Appendf(nil, "%016d", i)
				f.meta.mustApply(t, c)
			}
			c := f.dial(t)
			f.meta.onPropose = func(ctx context.Context) {
				_ = c.c.Close()
				<-ctx.Done()
			}
			before := f.meta.proposals
			c.send(req)
			waitFor(t, func() bool { f.meta.mu.Lock(); defer f.meta.mu.Unlock(); return f.meta.proposals > before })
			f.Stop()
			if got := f.meta.proposals - before; got > eachLimit {
				t.Errorf("%d of %d commands were proposed after the disconnect", got, many)
			}
		})
	}
}
