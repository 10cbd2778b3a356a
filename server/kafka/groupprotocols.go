package kafka

import (
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Protocols that group.coordinator.rebalance.protocols can disable.
const (
	consumerProtocol = "consumer"
	streamsProtocol  = "streams"
)

// protocolDisabled reports whether a group may not use a protocol. A group that already uses it is
// exempt, because releases up to 0.3.0 ignored the setting and an upgrade must not stop consumers.
func (h *groupHandlers) protocolDisabled(c *call, protocol, group string) bool {
	const key = "group.coordinator.rebalance.protocols"
	enabled := h.cfg.Static[key]
	if enabled == "" || slices.Contains(setting.ListItems(strings.ToLower(enabled)), protocol) {
		return false
	}
	g, exists := h.deps.Views.View().Group(group)
	inUse := exists && (protocol == consumerProtocol && g.Consumer || protocol == streamsProtocol && g.Streams != nil)
	if !inUse {
		h.lines.Log(h.log, slog.LevelWarn, lineKind{c.host, "protocol disabled", c.api.key, c.version}, time.Now(),
			"group member rejected; add its protocol to "+key,
			"protocol", protocol, "group", clip(group), "client", c.clientID, "address", c.addr)
	}
	return !inUse
}
