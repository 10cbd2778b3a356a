package kafkameta

import (
	"strings"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// AccessFindings reports the ZooKeeper clients that an authorizer with these settings would lock
// out. barnabas applies Kafka's ACLs to Kafka's znodes, whereas a group that kept its offsets in
// ZooKeeper needed no ACL before.
func (c *Cluster) AccessFindings(superUsers []string, allowIfNoACL bool) []Finding {
	policy, anonymous := acl.Policy{SuperUsers: superUsers, Open: allowIfNoACL}, acl.Client{Principal: "User:ANONYMOUS"}
	if policy.Super(anonymous) {
		return nil
	}
	f, rules := findings{}, c.groupRules()
	for path := range c.Znodes {
		if parent, group := state.SplitPath(path); parent == "/consumers" && !policy.Allowed(rules, anonymous, acl.Read, acl.Group, group) {
			f.warn("ZooKeeper-based consumers will stop unless their principal has Read permission on their group",
				"before the adoption, run kafka-acls.sh --add --allow-principal User:ANONYMOUS --operation Read --group GROUP", group)
		}
	}
	return append(f.list(), Finding{Message: "the authorizer will also apply to tools that use Kafka's znodes",
		Remedy: "give their ZooKeeper principals (User:ANONYMOUS without SASL) the ACLs that they would need on the Kafka port"})
}

func (c *Cluster) groupRules() *acl.Rules {
	lists := map[acl.Pattern][]acl.Entry{}
	for _, p := range []acl.Pattern{{Type: acl.Group}, {Type: acl.Group, Prefixed: true}} {
		dir := p.Path()
		for path, n := range c.Znodes {
			if name, ok := strings.CutPrefix(path, dir); ok && len(n.Data) > 0 {
				p.Name = name
				lists[p], _ = acl.Decode(n.Data) // Parse has reported a failure
			}
		}
	}
	return acl.NewRules(lists)
}
