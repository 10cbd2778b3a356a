package kafka

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The broker enforces max.metadata.bytes before it proposes a command, and state.View.Full decides whether
// the command fits. Once the metadata is half full, the broker also records what each client adds
// (growthLedger). A client that has added little may then borrow from a reserve beyond the limit, so that
// one leaking application does not stop the others.

// requester is the sender of a request about one group or transactional ID.
type requester struct {
	call *call
	name string
}

type requesterKey struct{}

// withRequester makes chargeMetadata attribute the commands under the returned context to c.
func withRequester(ctx context.Context, c *call, name string) context.Context {
	return context.WithValue(ctx, requesterKey{}, requester{c, name})
}

// client omits the name from the client ID, because Java's default client IDs contain it.
func (r requester) client() growthClient {
	pattern := usage.PathPattern(strings.Replace(r.call.clientID, r.name, "", 1))
	return growthClient{Principal: r.call.principal, Host: r.call.host, ID: strings.Clone(pattern)}
}

// chargeMetadata returns why cmd would exceed max.metadata.bytes, or "". It charges an admitted command to the
// requester in ctx, if there is one. It logs a rejection, because offset and transaction responses have no
// message field.
func (b *broker) chargeMetadata(ctx context.Context, v *state.View, cmd *statepb.Command) string {
	why := v.Full(cmd, b.cfg.MaxMetadataBytes)
	from, known := ctx.Value(requesterKey{}).(requester)
	admitted := why == ""
	if known && b.cfg.MaxMetadataBytes > 0 {
		admitted = b.chargeRequester(from, v, cmd, admitted)
	}
	if admitted {
		return ""
	}
	var who []any
	if known {
		who = []any{"client", state.Clip(from.call.clientID), "host", from.call.host, "principal", from.call.principal}
	}
	b.lines.Log(b.log, slog.LevelWarn, lineKind{why: "metadata full"}, time.Now(), "request rejected: "+why, who...)
	return why
}

// chargeRequester records what cmd adds. It reports whether cmd fits, or may use the reserve.
func (b *broker) chargeRequester(from requester, v *state.View, cmd *statepb.Command, fits bool) bool {
	used, limit := v.ClientBytes(), v.SharedLimit(usage.MetadataKey, b.cfg.MaxMetadataBytes)
	if used < limit/2 { // spares ordinary commits the lookups
		return fits
	}
	bytes := v.Growth(cmd)
	switch {
	case bytes == 0:
		return fits
	case fits:
		b.growth.Add(from.client(), bytes, limit)
		return true
	}
	return b.growth.Borrow(from.client(), bytes, used, limit)
}

// checkShareMetadata is chargeMetadata for the state of share partitions, which no single client requests.
func (b *broker) checkShareMetadata(v *state.View, cmd *statepb.Command) string {
	return b.chargeMetadata(context.Background(), v, cmd)
}
