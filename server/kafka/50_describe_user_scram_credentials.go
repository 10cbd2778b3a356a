package kafka

import (
	"context"
	"fmt"
	"net/url"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

var describeUserScramCredentialsAPI = register(50, 0, (*handlers).describeUserScramCredentials, clusterRule(acl.Describe))

// describeUserScramCredentials lists users' SCRAM mechanisms and iteration counts (KIP-554).
func (h *securityHandlers) describeUserScramCredentials(
	_ context.Context,
	_ *call,
	req *kmsg.DescribeUserSCRAMCredentialsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	resp.Results = []kmsg.DescribeUserSCRAMCredentialsResponseResult{}
	v := h.deps.Views.View()
	describe := func(user string) (out kmsg.DescribeUserSCRAMCredentialsResponseResult) {
		out.User = user
		for _, number := range []int8{1, 2} {
			if c, err := auth.Lookup(v, user, auth.SCRAMs[number].Name); err == nil {
				out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
					Mechanism:  number,
					Iterations: int32(c.Iterations),
				})
			}
		}
		return out
	}
	if len(req.Users) == 0 {
		v.Configs("users", func(row *state.Config) bool {
			if user, err := url.QueryUnescape(row.Name); err == nil {
				if d := describe(user); d.CredentialInfos != nil {
					resp.Results = append(resp.Results, d)
				}
			}
			return true
		})
		return resp
	}
	named := map[string]int{}
	for _, u := range req.Users {
		named[u.Name]++
	}
	for _, u := range req.Users {
		times := named[u.Name]
		if delete(named, u.Name); times == 0 {
			continue // answered
		}
		d, f := describe(u.Name), (*fault)(nil)
		switch {
		case times > 1:
			d.CredentialInfos, f = nil, faultOf(kerr.DuplicateResource, fmt.Sprintf("duplicate user %s in the request", clip(u.Name)))
		case d.CredentialInfos == nil:
			f = faultOf(kerr.ResourceNotFound, fmt.Sprintf("user %s has no SCRAM credentials", clip(u.Name)))
		}
		d.ErrorCode, d.ErrorMessage = f.codeAndMessage()
		resp.Results = append(resp.Results, d)
	}
	return resp
}
