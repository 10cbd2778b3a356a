package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

const (
	// Messages are encoded like stored documents, because they carry chains.
	messageKind format.Kind = "message"

	progressTimeout = 3 * time.Second
)

// brokerRequest asks for an upload or, if Upload is nil, for the progress of restores.
type brokerRequest struct {
	Upload *upload.Request
}

type brokerResponse struct {
	Uploads  []upload.Result
	Restores []tier.RestoreProgress
	Error    string
	// Unreadable accompanies Uploads. It names objects that tiered reads found missing or corrupt.
	Unreadable verify.Keys `json:",omitempty"`
}

// HandleBroker serves a request that the Raft leader sent with Config.Call.
func (a *Archive) HandleBroker(ctx context.Context, payload []byte) ([]byte, error) {
	req, err := format.Decode[brokerRequest](messageKind, payload)
	if err != nil {
		return nil, fmt.Errorf("decode the controller's request: %w", err)
	}
	var resp brokerResponse
	if req.Upload == nil {
		resp.Restores = a.cfg.Source().Restores()
	} else if resp.Uploads, err = a.uploader.Upload(ctx, req.Upload); err != nil {
		resp.Error = err.Error()
	} else {
		resp.Unreadable = a.unreadable.Take()
	}
	return format.Encode(messageKind, resp)
}

func (a *Archive) call(ctx context.Context, broker id.BrokerID, req brokerRequest) (*brokerResponse, error) {
	payload, err := format.Encode(messageKind, req)
	if err == nil {
		payload, err = a.cfg.Call(ctx, broker, payload)
	}
	if err != nil {
		return nil, err
	}
	resp, err := format.Decode[brokerResponse](messageKind, payload)
	if err == nil && resp.Error != "" {
		return nil, errors.New(resp.Error)
	}
	return resp, err
}

func (a *Archive) upload(ctx context.Context, broker id.BrokerID, req *upload.Request) ([]upload.Result, error) {
	resp, err := a.call(ctx, broker, brokerRequest{Upload: req})
	if err != nil {
		return nil, err
	}
	if l := a.leader.Load(); l != nil {
		for key := range resp.Unreadable {
			l.rounds.Suspect(key)
		}
	}
	return resp.Uploads, nil
}

// downloads returns the progress of restores on the brokers that respond.
func (a *Archive) downloads(ctx context.Context) map[id.BrokerID][]tier.RestoreProgress {
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	progress := map[id.BrokerID][]tier.RestoreProgress{}
	for _, b := range state.WithBrokerRole(a.cfg.Views.View().LiveBrokers()) {
		calls.Go(func() {
			if resp, err := a.call(ctx, b.ID, brokerRequest{}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				progress[b.ID] = resp.Restores
			}
		})
	}
	calls.Wait()
	return progress
}
