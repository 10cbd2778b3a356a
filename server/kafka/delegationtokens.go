package kafka

import (
	"context"
	"crypto/hmac"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

// refusesTokens returns an error code unless tokens are enabled and the client authenticated by
// other means than a token.
func (h *securityHandlers) refusesTokens(c *call) int16 {
	switch {
	case !c.mayUseTokens:
		h.logTokenRefusal(c, "the client is unauthenticated, or authenticated with a delegation token")
		return kerr.DelegationTokenRequestNotAllowed.Code
	case h.cfg.Delegation.Key == "":
		return kerr.DelegationTokenAuthDisabled.Code
	}
	return 0
}

func (h *securityHandlers) logTokenRefusal(c *call, why string) {
	h.lines.Log(h.log, slog.LevelWarn, lineKind{host: c.host, why: "denied " + c.principal, key: c.api.key}, time.Now(),
		"request not authorized",
		"principal", c.principal, "address", c.addr, "client", c.clientID, "api", c.api.name, "reason", why)
}

// tokenByHMAC returns the token with the given HMAC, and its znode version.
func (h *securityHandlers) tokenByHMAC(proof []byte) (found delegation.Token, version int32, ok bool) {
	delegation.Each(h.deps.Views.View(), func(t delegation.Token, v int32) {
		if hmac.Equal(proof, delegation.Proof(h.cfg.Delegation.Key, t.ID)) {
			found, version, ok = t, v, true
		}
	})
	return found, version, ok
}

// tokensOf counts the tokens that requester created.
func (h *securityHandlers) tokensOf(requester string) (n int) {
	delegation.Each(h.deps.Views.View(), func(t delegation.Token, _ int32) {
		if t.Requester == requester {
			n++
		}
	})
	return n
}

// changeToken sets a token's expiry on behalf of its owner or a renewer, and deletes the token if
// that time has been reached. It returns the new expiry and an error code.
func (h *securityHandlers) changeToken(ctx context.Context, c *call, proof []byte, expires func(now int64) int64) (int64, int16) {
	if code := h.refusesTokens(c); code != 0 {
		return -1, code
	}
	for range znodeUpdateTries {
		now := h.deps.Date.Now().UnixMilli()
		t, version, ok := h.tokenByHMAC(proof)
		next := expires(now)
		switch {
		case !ok:
			h.logTokenRefusal(c, "no token has this HMAC")
			return -1, kerr.DelegationTokenNotFound.Code
		case !t.BelongsTo(c.principal):
			h.logTokenRefusal(c, "the token "+t.ID+" does not belong to the client")
			return -1, kerr.DelegationTokenOwnerMismatch.Code
		case next > now && t.Expired(now):
			return -1, kerr.DelegationTokenExpired.Code
		}
		t.Expires = min(next, t.Ends)
		cmd := &statepb.Command{
			Body: &statepb.Command_SetZnode{
				SetZnode: &statepb.SetZnode{Path: delegation.Path(t.ID), Data: t.Encode(), Version: version},
			},
		}
		if next <= now {
			cmd.Body = &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: delegation.Path(t.ID), Version: version}}
		}
		r, err := h.propose(ctx, 0, cmd)
		if err == nil && (r.Code == statepb.Code_BAD_VERSION || r.Code == statepb.Code_NO_NODE) {
			continue // somebody else has changed it
		}
		if f := resultFault(r, err); f != nil {
			return -1, f.code
		}
		return t.Expires, 0
	}
	return -1, kerr.UnknownServerError.Code
}
