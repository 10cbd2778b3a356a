package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

// The handler authorizes each token.
var describeDelegationTokenAPI = register(41, 3, (*handlers).describeDelegationToken, checkedByHandler).withPrincipal()

// describeDelegationToken returns the tokens, with HMACs, that the client owns, may renew or is
// authorized to describe.
func (h *securityHandlers) describeDelegationToken(
	_ context.Context,
	c *call,
	req *kmsg.DescribeDelegationTokenRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
	resp.TokenDetails = []kmsg.DescribeDelegationTokenResponseTokenDetail{}
	resp.ErrorCode = h.refusesTokens(c)
	if resp.ErrorCode != 0 {
		return resp
	}
	owners := map[string]bool{}
	for _, o := range req.Owners {
		owners[o.PrincipalType+":"+o.PrincipalName] = true
	}
	a := h.aclChecker(c)
	delegation.Each(h.deps.Views.View(), func(t delegation.Token, _ int32) {
		asked := req.Owners == nil || owners[t.Owner] || slices.ContainsFunc(t.Renewers, func(r string) bool { return owners[r] })
		if !asked ||
			!t.BelongsTo(c.principal) &&
				!a.can(permission{acl.Describe, acl.DelegationToken, t.ID}) &&
				!a.can(permission{acl.DescribeTokens, acl.User, t.Owner}) {
			return
		}
		d := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
		d.PrincipalType, d.PrincipalName, _ = strings.Cut(t.Owner, ":")
		d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName, _ = strings.Cut(t.Requester, ":")
		d.IssueTimestamp, d.ExpiryTimestamp, d.MaxTimestamp = t.Issued, t.Expires, t.Ends
		d.TokenID, d.HMAC = t.ID, delegation.Proof(h.cfg.Delegation.Key, t.ID)
		for _, r := range t.Renewers {
			typ, name, _ := strings.Cut(r, ":")
			d.Renewers = append(d.Renewers, kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{
				PrincipalType: typ,
				PrincipalName: name,
			})
		}
		resp.TokenDetails = append(resp.TokenDetails, d)
	})
	return resp
}
