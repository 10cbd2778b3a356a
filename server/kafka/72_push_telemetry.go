package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

// The frame limit exceeds telemetry.MaxBytes, so that a moderately oversized push gets an error
// instead of a disconnect.
var pushTelemetryAPI = register(72, 0, (*handlers).pushTelemetry, unrestricted).frames(listFrames)

// pushTelemetry accepts client metrics (KIP-714).
func (h *telemetryHandlers) pushTelemetry(_ context.Context, c *call, req *kmsg.PushTelemetryRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.PushTelemetryResponse)
	if isReservedUUID(req.ClientInstanceID) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	if refused := h.take(telemetryClient(c, req.ClientInstanceID), c.conn, req); refused != nil {
		resp.ErrorCode = refused.Code
	}
	return resp
}

// take validates a push and stores its subscribed metrics. It releases h.mu while decoding.
func (h *telemetryHandlers) take(who *telemetry.Client, conn uint64, req *kmsg.PushTelemetryRequest) *kerr.Error {
	h.mu.Lock()
	w, refused := h.clients.Push(time.Now(), who, conn, h.subscriptions(), req)
	h.mu.Unlock()
	if refused != nil {
		return refused
	}
	h.reading.Lock()
	pushed, refused := h.reader.Read(&w, req)
	h.reading.Unlock()
	if pushed != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.clients.Keep(time.Now(), who, &w, pushed)
	}
	return refused
}
