package kafka

import (
	"context"
	"crypto/rand"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/server/kafka/telemetry"
)

var getTelemetrySubscriptionsAPI = register(71, 0, (*handlers).getTelemetrySubscriptions, unrestricted)

// getTelemetrySubscriptions returns a client's subscription, and assigns a new client's instance ID.
func (h *telemetryHandlers) getTelemetrySubscriptions(
	_ context.Context,
	c *call,
	req *kmsg.GetTelemetrySubscriptionsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.GetTelemetrySubscriptionsResponse)
	who := telemetryClient(c, req.ClientInstanceID)
	if isReservedUUID(who.Instance) {
		_, _ = rand.Read(who.Instance[:]) // never fails (crypto/rand)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w, refused := h.clients.Ask(time.Now(), who, c.conn, h.subscriptions())
	if refused != nil {
		resp.ErrorCode = refused.Code
		return resp
	}
	resp.ClientInstanceID, resp.SubscriptionID, resp.RequestedMetrics = who.Instance, w.ID, w.Metrics
	resp.PushIntervalMillis, resp.DeltaTemporality = int32(w.Interval.Milliseconds()), true
	resp.AcceptedCompressionTypes, resp.TelemetryMaxBytes = telemetry.Compressions, telemetry.MaxBytes
	return resp
}

// subscriptions returns the current subscriptions. The caller must hold h.mu.
func (h *telemetryHandlers) subscriptions() telemetry.Subscriptions {
	v := h.deps.Views.View()
	if at := v.ConfigsVersion(); h.subsAt != at {
		h.subs, h.subsAt = telemetry.FromView(v), at
	}
	return h.subs
}

// isReservedUUID reports whether id is one of Kafka's reserved UUIDs.
func isReservedUUID(id telemetry.InstanceID) bool {
	return id == telemetry.InstanceID{} || id == telemetry.InstanceID{15: 1}
}

// telemetryClient returns the client attributes that subscriptions match against.
func telemetryClient(c *call, instance telemetry.InstanceID) *telemetry.Client {
	reported := software{"unknown", "unknown"} // Kafka's defaults
	if c.software != nil {
		reported = *c.software
	}
	_, port, _ := net.SplitHostPort(c.addr)
	return &telemetry.Client{
		Instance: instance,
		ID:       c.clientID,
		Software: reported.name,
		Version:  reported.version,
		Address:  c.host,
		Port:     port,
	}
}

func (h *telemetryHandlers) connectionClosed(conn uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clients.Closed(time.Now(), conn)
}

// ClientMetrics returns the metrics pushed to this broker and the number of dropped data points.
func (s *Server) ClientMetrics() ([]telemetry.Value, uint64) {
	h := s.handlers.telemetryHandlers
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.clients.Values(time.Now())
}
