package zkcompat

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A client sees only the topics that Kafka's ACLs let it describe. A change of the ACLs can thus add or remove a
// topic for that client although no znode changes. This file fires the watches that such a change concerns.

// watchTopicACLs notifies watchers when an ACL change reveals or hides a topic. from provides the
// initial ACLs.
func (s *Server) watchTopicACLs(ctx context.Context, from ztree.Tree) {
	if s.cfg.Authorizer == nil {
		return
	}
	notified := s.cfg.Authorizer.Rules(from.State())
	s.every(ctx, revokeInterval, func() {
		if rules := s.cfg.Authorizer.Rules(s.published().State()); rules != notified {
			s.notifyTopicVisibility(notified, rules)
			s.notifyRevealedTopics()
			notified = rules
		}
	})
}

// notifyTopicVisibility fires the child watches on /brokers/topics of clients whose visible topics
// differ under the new rules. Consumers with a topic filter depend on this.
func (s *Server) notifyTopicVisibility(before, now *acl.Rules) {
	const path = "/brokers/topics"
	// moved says for each watching client whether its visible topics differ. The first take keeps every
	// watch, and only collects the clients.
	moved := map[acl.Client]bool{}
	s.watches.take(childTable, path, func(w *watch) bool {
		moved[w.c.perms.who.Load().Client] = false
		return true
	})
	v, policy := s.published().State(), &s.cfg.Authorizer.Policy
	for who := range moved { // without Server.treeMu: there may be many topics
		v.Topics(func(t *state.Topic) bool {
			sees := acl.Need{Operation: acl.Describe, Type: acl.Topic, Name: t.Name}
			moved[who] = policy.Has(before, who, sees) != policy.Has(now, who, sees)
			return !moved[who]
		})
	}
	s.treeMu.Lock()
	defer s.treeMu.Unlock()
	for _, w := range s.watches.take(childTable, path, func(w *watch) bool { return !moved[w.c.perms.who.Load().Client] }) {
		w.c.out.event(jute.Event{Type: jute.NodeChildrenChanged, Path: underChroot(w.chroot, path)}.AppendFrame(nil))
	}
}

// notifyRevealedTopics fires the watches of consumers that wait for a topic that was hidden from them.
func (s *Server) notifyRevealedTopics() {
	for _, path := range s.watches.armedPaths(dataTable) {
		if jvmconsumer.IsTopic(path) {
			s.treeMu.Lock()
			s.fireMissed(dataTable, path, func(w *watch) bool { return !w.absent })
			s.treeMu.Unlock()
		}
	}
}
