package adminops

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/interop/kafkawire"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// methodAsk forwards a Kafka request. The payload is a JSON forwardedRequest, a newline and the
// request body. It returns the response body.
const methodAsk = "console.ask"

// forwardedRequest is the header of a methodAsk call.
type forwardedRequest struct {
	Who          acl.Client // authenticated by the calling node
	Key, Version int16      // of the Kafka API
}

// Ask has the broker at, which may be this one, authorize and serve a request of the client who.
func (pg *Pages) Ask(ctx context.Context, at id.BrokerID, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	body, err := kafkawire.AppendRequest(nil, req) // also for this broker, whose handlers rely on the limits of the encoding
	if err != nil {
		return nil, err
	}
	if at == pg.Life.BrokerID() {
		return pg.serveLocally(ctx, who, req)
	}
	return forward(ctx, pg.Cluster, peer.ToBroker(at), who, req, body)
}

// forward has another node authorize and serve a client's Kafka request, whose encoding is body.
func forward(ctx context.Context, port *peer.Cluster, to peer.Target, who acl.Client, req kmsg.Request, body []byte) (kmsg.Response, error) {
	head, err := json.Marshal(forwardedRequest{who, req.Key(), req.GetVersion()})
	if err != nil {
		return nil, err
	}
	b, err := port.CallBulk(ctx, to, methodAsk, slices.Concat(head, []byte("\n"), body))
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(b)
}

func (pg *Pages) serveLocally(ctx context.Context, who acl.Client, req kmsg.Request) (kmsg.Response, error) {
	kafka := pg.Ports.Kafka()
	if kafka == nil {
		return nil, errors.New("this node is not registered as a broker yet")
	}
	return kafka.Ask(ctx, who, kafkaext.ConsoleID, req)
}

func (pg *Pages) handleAsk(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	head, body, _ := bytes.Cut(payload, []byte("\n"))
	var q forwardedRequest
	if err := json.Unmarshal(head, &q); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	req := kmsg.RequestForKey(q.Key)
	if req == nil {
		return nil, fmt.Errorf("API key %d is not known", q.Key)
	}
	req.SetVersion(q.Version)
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	resp, err := pg.serveLocally(ctx, q.Who, req)
	if err != nil {
		return nil, err
	}
	encoded, _ := kafkawire.AppendResponse(nil, resp)
	return encoded, nil
}
