package adminops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// Each node records which clients write and read each topic (package topicuse). This file keeps that record
// current, and collects those of the other brokers.

// methodTopicUse takes a topicuse.Query and returns a topicuse.NodeReport, both as JSON. Nodes up to
// version 0.10.0 lack it.
const methodTopicUse = "console.topicuse"

// TopicsUsed is kafka.Config.Used.
func (pg *Pages) TopicsUsed(uses []topicuse.Use) { pg.clientHistory.NoteUses(uses) }

// collectTopicUse brings the history up to date with the open connections and the metadata.
func (pg *Pages) collectTopicUse() {
	if kafka := pg.Ports.Kafka(); kafka != nil {
		kafka.ReportTopicUse()
	}
	if pg.hasServed() {
		pg.clientHistory.SampleView(pg.Raft.View)
	}
}

// TopicUse collects the reports of all brokers. That of a broker that is down, or does not respond, has only a problem.
func (pg *Pages) TopicUse(ctx context.Context, q topicuse.Query) (reports []topicuse.NodeReport) {
	payload, _ := json.Marshal(q) // cannot fail
	replies := peers.Query[topicuse.NodeReport](ctx, pg.Peers, peers.Request{Method: methodTopicUse, Payload: payload, Bulk: true})
	own, err := pg.ownTopicUse(q)
	replies[pg.Self()] = peers.Reply[topicuse.NodeReport]{Value: own, Err: err}
	for _, b := range pg.View().RegisteredBrokers() {
		if b.ControllerOnly {
			continue
		}
		reply, asked := replies[b.ID]
		var report topicuse.NodeReport
		switch {
		case !asked:
			report.Problem = "is down or unreachable"
		case errors.Is(reply.Err, &peer.Error{Code: peer.CodeNoMethod}):
			report.Problem = "runs an older version"
		case reply.Err != nil:
			report.Problem = fmt.Sprintf("did not respond (%v)", reply.Err)
		default:
			report = reply.Value
		}
		report.Broker = b.ID
		reports = append(reports, report)
	}
	return reports
}

func (pg *Pages) ownTopicUse(q topicuse.Query) (report topicuse.NodeReport, err error) {
	pg.collectTopicUse()
	report = pg.clientHistory.TopicUse(q.Topics)
	if q.LastWrites {
		report.LastWrites, err = pg.Parts.LastWrites()
	}
	return report, err
}

func (pg *Pages) handleTopicUse(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var q topicuse.Query
	if err := json.Unmarshal(payload, &q); err != nil {
		return nil, fmt.Errorf("malformed console request: %w", err)
	}
	report, err := pg.ownTopicUse(q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(report)
}
