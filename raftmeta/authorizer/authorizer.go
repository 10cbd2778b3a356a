// Package authorizer provides the ACL authorizer that all ports share, and maps certificates to
// principals. Authorizer caches the parsed ACLs by the metadata index of their last change, so its
// rules always match the caller's view. It is safe for concurrent use.
package authorizer

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/loglimit"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Authorizer combines the configured policy with the ACLs in the metadata.
type Authorizer struct {
	acl.Policy
	log   *slog.Logger
	lines loglimit.Limit[string]
	cache atomic.Pointer[cachedRules]
}

// cachedRules holds the parsed ACLs as of a metadata index.
type cachedRules struct {
	at    id.Index
	rules *acl.Rules
}

// New returns an Authorizer with an empty cache.
func New(p acl.Policy, log *slog.Logger) *Authorizer { return &Authorizer{Policy: p, log: log} }

// Rules returns the ACLs in v.
func (a *Authorizer) Rules(v *state.View) *acl.Rules {
	if k := a.cache.Load(); k != nil && k.at == v.ACLs() {
		return k.rules
	}
	k := &cachedRules{v.ACLs(), acl.FromZnodes(v)}
	for _, f := range k.rules.Faults {
		a.lines.Log(a.log, slog.LevelError, f, time.Now(),
			"an ACL cannot be parsed and denies all access to its resource; rewrite it",
			"znode", f)
	}
	a.cache.Store(k)
	return k.rules
}
