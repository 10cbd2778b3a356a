package kafka

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// Ask handles an in-process request, authorized as who. Byte rate and request time quotas do not
// apply.
func (s *Server) Ask(ctx context.Context, who acl.Client, clientID string, req kmsg.Request) (kmsg.Response, error) {
	a, version := s.apis[req.Key()], req.GetVersion()
	if a == nil || version < a.min || version > a.max {
		return nil, fmt.Errorf("%s version %d is not supported", kmsg.NameForKey(req.Key()), version)
	}
	if a.dedupe != nil {
		a.dedupe(req)
	}
	c := &call{
		api:            a,
		version:        version,
		clientID:       clientID,
		addr:           who.Host,
		host:           who.Host,
		principal:      who.Principal,
		arrived:        time.Now(),
		large:          expectsLargeResponse(req),
		responseMemory: transport.Loan{Pool: s.unsent, Host: who.Host},
	}
	defer c.responseMemory.Drop()
	c.readTags(req)
	if !c.reserveResponse(ctx) {
		return nil, context.Cause(ctx)
	}
	resp := s.begin(ctx, c, req).run(ctx)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if f, ok := resp.(*fetchResponse); ok {
		for i := range f.Topics {
			for j := range f.Topics[i].Partitions {
				p := &f.Topics[i].Partitions[j]
				p.RecordBatches = bytes.Clone(p.RecordBatches) // the pooled buffer is released on return
			}
		}
		return f.FetchResponse, nil
	}
	return resp, nil
}
