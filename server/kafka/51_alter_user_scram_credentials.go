package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

var alterUserScramCredentialsAPI = register(51, 0, (*handlers).alterUserScramCredentials, alterUserScramCredentialsRule)

var alterUserScramCredentialsRule = wholeRequest(func(a *aclChecker, _ *kmsg.AlterUserSCRAMCredentialsRequest) int16 {
	return a.refuses(onCluster(acl.Alter))
},
	func(r *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse, code int16) {
		var users []string
		for _, u := range r.Deletions {
			users = append(users, u.Name)
		}
		for _, u := range r.Upsertions {
			users = append(users, u.Name)
		}
		slices.Sort(users)
		for _, u := range slices.Compact(users) {
			resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: u, ErrorCode: code})
		}
	})

// alterUserScramCredentials sets and deletes SCRAM credentials (KIP-554). Clients send only salted
// passwords.
func (h *securityHandlers) alterUserScramCredentials(
	ctx context.Context,
	_ *call,
	req *kmsg.AlterUserSCRAMCredentialsRequest,
) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	// Kafka allows one change per user in a request.
	type change struct {
		entry *statepb.ConfigEntry
		fault *fault
	}
	changes, order := map[string]change{}, []string{}
	note := func(user string, mechanism int8, e *statepb.ConfigEntry, f *fault) {
		m, known := auth.SCRAMs[mechanism]
		_, again := changes[user]
		if !again {
			order = append(order, user)
		}
		switch {
		case again:
			f = faultOf(kerr.DuplicateResource, fmt.Sprintf("duplicate user %s in the request", clip(user)))
		case user == "":
			f = faultOf(kerr.UnacceptableCredential, "the user name must not be empty")
		case !known:
			f = faultOf(kerr.UnsupportedSaslMechanism, fmt.Sprintf("unknown SCRAM mechanism %d", mechanism))
		}
		e.Name = m.Name
		changes[user] = change{e, f}
	}
	v := h.deps.Views.View()
	for _, d := range req.Deletions {
		var f *fault
		if _, err := auth.Lookup(v, d.Name, auth.SCRAMs[d.Mechanism].Name); err != nil {
			f = faultOf(kerr.ResourceNotFound, fmt.Sprintf("user %s has no credentials for this mechanism", clip(d.Name)))
		}
		note(d.Name, d.Mechanism, &statepb.ConfigEntry{Remove: true}, f)
	}
	for _, u := range req.Upsertions {
		var f *fault
		switch {
		case u.Iterations < auth.MinIterations || u.Iterations > auth.MaxIterations:
			f = faultOf(kerr.UnacceptableCredential, fmt.Sprintf("the iteration count is %d, but must be between %d and %d",
				u.Iterations, auth.MinIterations, auth.MaxIterations))
		case len(u.Salt) == 0 || len(u.SaltedPassword) == 0:
			f = faultOf(kerr.UnacceptableCredential, "salt or password is missing")
		}
		e := &statepb.ConfigEntry{}
		if m, known := auth.SCRAMs[u.Mechanism]; known {
			e.Value = auth.Format(auth.NewCredentials(m.Hash, u.SaltedPassword, u.Salt, int(u.Iterations)))
		}
		note(u.Name, u.Mechanism, e, f)
	}
	largest := 0
	for user, change := range changes {
		largest = max(largest, len(user)+len(change.entry.Value))
	}
	resp.Results = make([]kmsg.AlterUserSCRAMCredentialsResponseResult, len(order))
	h.changeEach(ctx, len(order), h.configLimit(largest), func(ctx context.Context, i int) {
		user := order[i]
		f := changes[user].fault
		if f == nil {
			r, err := h.propose(ctx, 0, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
				Type: "users", Name: state.ConfigName(user), Entries: []*statepb.ConfigEntry{changes[user].entry}, ZnodeVersion: -1,
			}}})
			f = resultFault(r, err)
		}
		out := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		out.User = user
		out.ErrorCode, out.ErrorMessage = f.codeAndMessage()
		resp.Results[i] = out
	})
	return resp
}
