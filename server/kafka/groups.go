package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// groupWait limits how long a non-blocking group request waits during a failover, before the client
// is sent to rediscover the coordinator.
const groupWait = 5 * time.Second

// forward passes a group request to the coordinator. If ok is false, the client must rediscover the
// coordinator. A wait of 0 means no timeout, for JoinGroup and SyncGroup. As in Kafka, the SASL
// session may expire meanwhile, because a blocked member cannot re-authenticate.
func (h *groupHandlers) forward(ctx context.Context, c *call, req kmsg.Request, wait time.Duration) (resp kmsg.Response, ok bool) {
	if ctl, _ := h.deps.Views.View().Controller(); ctl != h.cfg.ID {
		return nil, false
	}
	if wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	resp, err := h.deps.Groups.Ask(ctx, c.clientID, c.who(), req)
	return resp, err == nil
}

// doGroup executes a command on the group coordinator, and returns its result and error code.
func (h *groupHandlers) doGroup(ctx context.Context, cmd *statepb.Command) (*statepb.Result, int16) {
	r, err := h.doGroupCommand(ctx, cmd)
	if f := resultFault(r, err); f != nil {
		return r, f.code
	}
	return r, 0
}

func (h *groupHandlers) doGroupCommand(ctx context.Context, cmd *statepb.Command) (*statepb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return h.deps.Groups.Do(ctx, cmd)
}
