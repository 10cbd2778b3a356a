package migrate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// Kafka must find the same records on every replica, so a follower that has stopped behind its leader fetches
// the rest during its export (see planExport). This file has both ends of that RPC.

// chunkMethod lets a follower read its stopped leader's log. The response is a line with a
// chunkResponse in JSON, followed by the batches.
const chunkMethod = "migrate.rollback.chunk"

type chunkRequest struct {
	Partition string
	From      kafkalog.Place
}

type chunkResponse struct {
	Chunk   kafkalog.Chunk // without its batches
	Problem string
}

func (r *rollbackRun) handleChunk(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var request chunkRequest
	var response chunkResponse
	err := json.Unmarshal(payload, &request)
	if l := r.logs[request.Partition]; l == nil {
		err = cmp.Or(err, errors.New("it no longer has barnabas's log"))
	} else if err == nil {
		response.Chunk, err = l.Chunk(request.From)
	}
	if err != nil {
		response = chunkResponse{Problem: err.Error()}
	}
	batches := response.Chunk.Batches
	response.Chunk.Batches = nil
	line, err := json.Marshal(response)
	return slices.Concat(line, []byte("\n"), batches), err
}

// fetchChunk retries for chunkTimeout while the leader is unreachable, because its command may be
// restarted.
func (r *rollbackRun) fetchChunk(ctx context.Context, leader id.BrokerID, request chunkRequest) (kafkalog.Chunk, error) {
	ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	payload, _ := json.Marshal(request) // a string and integers
	for ; ; time.Sleep(pollInterval) {
		data, err := r.commit.port.CallBulk(ctx, peer.ToAddr(r.commit.peers[leader]), chunkMethod, payload)
		if err != nil && ctx.Err() == nil {
			continue
		}
		var response chunkResponse
		line, batches, _ := bytes.Cut(data, []byte("\n"))
		err = cmp.Or(err, json.Unmarshal(line, &response))
		if response.Problem != "" {
			err = errors.New(response.Problem)
		}
		response.Chunk.Batches = batches
		if err != nil {
			err = fmt.Errorf("cannot read the missing records from broker %d: %w", leader, err)
		}
		return response.Chunk, err
	}
}
