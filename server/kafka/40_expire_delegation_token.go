package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The handler allows only the principals named in the token.
var expireDelegationTokenAPI = register(40, 2, (*handlers).expireDelegationToken, checkedByHandler).withPrincipal()

// expireDelegationToken expires a token after the given period, or now if that is negative.
// Existing SASL sessions keep their original expiry.
func (h *securityHandlers) expireDelegationToken(ctx context.Context, c *call, req *kmsg.ExpireDelegationTokenRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
	resp.ExpiryTimestamp, resp.ErrorCode = h.changeToken(ctx, c, req.HMAC, func(now int64) int64 {
		return now + min(max(req.ExpiryPeriodMillis, 0), math.MaxInt64-now)
	})
	return resp
}
