package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The handler allows only the principals named in the token.
var renewDelegationTokenAPI = register(39, 2, (*handlers).renewDelegationToken, checkedByHandler).withPrincipal()

// renewDelegationToken sets a token's expiry to at most delegation.token.expiry.time.ms from now.
func (h *securityHandlers) renewDelegationToken(ctx context.Context, c *call, req *kmsg.RenewDelegationTokenRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
	resp.ExpiryTimestamp, resp.ErrorCode = h.changeToken(ctx, c, req.HMAC, func(now int64) int64 {
		most := h.cfg.Delegation.Expiry.Milliseconds()
		if req.RenewTimeMillis > 0 {
			most = min(most, req.RenewTimeMillis)
		}
		return now + most
	})
	return resp
}
