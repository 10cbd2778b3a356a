package kafka

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

var createDelegationTokenAPI = register(38, 3, (*handlers).createDelegationToken, createDelegationTokenRule).
	withPrincipal().
	frames(transport.SmallFrame) // its contents are stored

// Only a token for another owner needs an ACL. A client that may not have tokens at all (call.mayUseTokens)
// passes, so that it gets the handler's error for that.
var createDelegationTokenRule = wholeRequest(func(a *aclChecker, r *kmsg.CreateDelegationTokenRequest) int16 {
	if owner := ownerOf(a.who.Principal, r); a.c.mayUseTokens && owner != a.who.Principal {
		return a.refuses(permission{acl.CreateTokens, acl.User, owner})
	}
	return 0
}, func(r *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse, code int16) {
	resp.ErrorCode = code
	resp.IssueTimestamp = -1
	resp.ExpiryTimestamp = -1
	resp.MaxTimestamp = -1
	resp.HMAC = []byte{}
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(ownerOf("", r), ":")
})

const (
	userType = "User"
	// These limits bound the metadata that one client can create. Kafka has none, and normal use
	// should not reach them.
	maxRenewers           = 100
	maxTokensPerRequester = 1000
	maxTokenBytes         = 16 << 10 // every token request scans all tokens
)

// createDelegationToken creates a token owned by the requester (KIP-48) or by another principal
// (KIP-373).
func (h *securityHandlers) createDelegationToken(ctx context.Context, c *call, req *kmsg.CreateDelegationTokenRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
	resp.IssueTimestamp = -1
	resp.ExpiryTimestamp = -1
	resp.MaxTimestamp = -1
	resp.HMAC = []byte{}
	now := h.deps.Date.Now().UnixMilli()
	t := delegation.Token{ID: newTokenID(), Owner: ownerOf(c.principal, req), Requester: c.principal, Issued: now}
	resp.PrincipalType, resp.PrincipalName, _ = strings.Cut(t.Owner, ":")
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName, _ = strings.Cut(t.Requester, ":")
	resp.ErrorCode = h.refusesTokens(c)
	if resp.ErrorCode != 0 {
		return resp
	}
	for _, r := range req.Renewers {
		if r.PrincipalType != userType || r.PrincipalName == "" {
			resp.ErrorCode = kerr.InvalidPrincipalType.Code
		}
		t.Renewers = append(t.Renewers, r.PrincipalType+":"+r.PrincipalName)
	}
	if resp.PrincipalType != userType {
		resp.ErrorCode = kerr.InvalidPrincipalType.Code
	}
	if len(req.Renewers) > maxRenewers || len(t.Encode()) > maxTokenBytes || h.tokensOf(c.principal) >= maxTokensPerRequester {
		resp.ErrorCode = kerr.PolicyViolation.Code
	}
	if resp.ErrorCode != 0 {
		return resp
	}
	most := h.cfg.Delegation.MaxLifetime.Milliseconds()
	if req.MaxLifetimeMillis > 0 {
		most = min(most, req.MaxLifetimeMillis)
	}
	t.Ends = now + most
	t.Expires = min(t.Ends, now+h.cfg.Delegation.Expiry.Milliseconds())
	if f := h.makeToken(ctx, &t); f != nil {
		resp.ErrorCode = f.code
		return resp
	}
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = t.Issued, t.Expires, t.Ends
	resp.TokenID, resp.HMAC = t.ID, delegation.Proof(h.cfg.Delegation.Key, t.ID)
	return resp
}

// makeToken stores a token's znode. If its parents are missing, it creates them and tries once more.
func (h *securityHandlers) makeToken(ctx context.Context, t *delegation.Token) *fault {
	path := delegation.Path(t.ID)
	for first := true; ; first = false {
		r, err := h.propose(ctx, 0, &statepb.Command{
			Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path, Data: t.Encode()}},
		})
		if !first || r.GetCode() != statepb.Code_NO_NODE {
			return resultFault(r, err)
		}
		if f := h.createParents(ctx, path); f != nil {
			return f
		}
	}
}

// ownerOf returns the requested token owner, which defaults to principal.
func ownerOf(principal string, req *kmsg.CreateDelegationTokenRequest) string {
	if req.OwnerPrincipalName == nil || *req.OwnerPrincipalName == "" || req.OwnerPrincipalType == nil {
		return principal
	}
	return *req.OwnerPrincipalType + ":" + *req.OwnerPrincipalName
}

// newTokenID is a random id as Kafka writes them. None begins with a dash: tools would take it for an option.
func newTokenID() string {
	for {
		var b [16]byte
		_, _ = rand.Read(b[:]) // never fails (crypto/rand)
		if id := base64.RawURLEncoding.EncodeToString(b[:]); id[0] != '-' {
			return id
		}
	}
}
