package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/broker/telemetry"
)

// A push that is too large is told so, unless it is much too large.
var pushTelemetryAPI = register(72, 0, (*handlers).pushTelemetry, unrestricted).frames(listFrames)

// pushTelemetry takes what a client has measured.
func (h *telemetryHandlers) pushTelemetry(_ context.Context, c *call, req *kmsg.PushTelemetryRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.PushTelemetryResponse)
	if reserved(req.ClientInstanceID) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp
	}
	if refused := h.take(telemetryClient(c, req.ClientInstanceID), c.conn, req); refused != nil {
		resp.ErrorCode = refused.Code
	}
	return resp
}

// take keeps what is wanted of a push. Others go on while it is unpacked.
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
