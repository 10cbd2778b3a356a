package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

const saslAuthenticateKey = 36

var saslAuthenticateAPI = registerEarly(saslAuthenticateKey, 2, (*handlers).saslAuthenticate, unrestricted)

// delayAuthFailure waits for Config.RefusalDelay, to slow down authentication retries.
func (b *broker) delayAuthFailure(ctx context.Context) {
	clock.Sleep(ctx, b.cfg.RefusalDelay)
}

// saslAuthenticate performs one step of the SASL exchange. A failure closes the connection.
func (h *securityHandlers) saslAuthenticate(ctx context.Context, c *call, req *kmsg.SASLAuthenticateRequest) completion {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	// refused is why authentication failed, if it did, and silent closes the connection without a response.
	refused, silent := "", false
	if c.login == nil || c.login.Mechanism == "" {
		resp.ErrorCode = kerr.IllegalSaslState.Code
	} else if answer, err := c.login.Step(ctx, h.deps.Views.View(), req.SASLAuthBytes); err != nil {
		refused = fmt.Sprintf("authentication with %s failed: %v", c.login.Mechanism, err)
		silent = errors.Is(err, oauthbearer.ErrNoKeys) // clients retry a disconnect, but not an authentication error
		clientMessage := refused
		if errors.As(err, new(auth.TokenError)) {
			clientMessage = auth.InvalidToken
		}
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, &clientMessage
		c.login.Refusal = refused
	} else {
		resp.SASLAuthBytes, resp.SessionLifetimeMillis = answer, c.login.Lifetime().Milliseconds()
	}
	return completion{run: func(ctx context.Context) kmsg.Response {
		c.closeReason = refused
		if silent {
			return nil
		}
		if refused != "" {
			h.delayAuthFailure(ctx)
		}
		return resp
	}}
}
