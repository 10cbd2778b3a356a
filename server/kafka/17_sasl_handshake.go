package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const saslHandshakeKey = 17

var saslHandshakeAPI = registerEarly(saslHandshakeKey, 1, (*handlers).saslHandshake, unrestricted)

// saslHandshake negotiates the SASL mechanism.
func (h *securityHandlers) saslHandshake(_ context.Context, c *call, req *kmsg.SASLHandshakeRequest) completion {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = []string{}
	if c.login == nil || !c.login.CanBegin() {
		resp.ErrorCode = kerr.IllegalSaslState.Code
	} else {
		c.beginsLogin = c.login.Logins.Load() + 1 // the writer times this authentication: see loginWatch
		resp.SupportedMechanisms = append(resp.SupportedMechanisms, c.login.Config.Mechanisms...)
		if !c.login.Begin(req.Mechanism, req.Version) {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
	}
	return completion{run: func(context.Context) kmsg.Response { return resp }}
}
