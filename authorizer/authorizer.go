// Package authorizer decides what clients may do. The Kafka port and the ZooKeeper port ask the same one.
package authorizer

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/loglimit"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Authorizer has what the configuration says, and the access control lists of the metadata.
type Authorizer struct {
	acl.Policy
	log   *slog.Logger
	lines loglimit.Limit[string]
	cache atomic.Pointer[cachedRules]
}

// knownRules are the lists as they were at an entry of the metadata log.
type cachedRules struct {
	at    id.Index
	rules *acl.Rules
}

// New returns an authorizer that knows no lists yet.
func New(p acl.Policy, log *slog.Logger) *Authorizer { return &Authorizer{Policy: p, log: log} }

// Rules are the lists as a view has them.
func (a *Authorizer) Rules(v *state.View) *acl.Rules {
	if k := a.cache.Load(); k != nil && k.at == v.ACLs() {
		return k.rules
	}
	k := &cachedRules{v.ACLs(), acl.FromZnodes(v)}
	for _, f := range k.rules.Faults {
		a.lines.Log(a.log, slog.LevelError, f, time.Now(), "an ACL cannot be parsed and denies all access to its resource; rewrite it", "znode", f)
	}
	a.cache.Store(k)
	return k.rules
}
