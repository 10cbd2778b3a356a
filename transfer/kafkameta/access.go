package kafkameta

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// permRead is ZooKeeper's READ permission. All others allow some change.
const permRead = 1

// droppedACL is the ACL of a topic or configuration znode. barnabas renders those from its metadata, without an ACL.
type droppedACL struct {
	path string // inside the chroot
	acl  []jute.ACL
}

// grantsEveryone reports whether a znode's ACL gives all of perms to a client without credentials.
func grantsEveryone(list []jute.ACL, perms int32) bool {
	var granted int32
	for _, entry := range list {
		if entry.Scheme == "world" {
			granted |= entry.Perms
		}
	}
	return len(list) == 0 || granted&perms == perms
}

// OpenedZnodes returns the znodes that a client without credentials could change or read on barnabas, although their
// ACLs forbid it in ZooKeeper. setACL is the node's zookeeper.set.acl.
func (c *Cluster) OpenedZnodes(setACL bool) (paths []string) {
	for _, d := range c.droppedACLs {
		opens := func(access ztree.Access, perms int32) bool {
			staysProtected := setACL && ztree.Protected(access, d.path)
			return !staysProtected && !grantsEveryone(d.acl, perms)
		}
		if opens(ztree.Read, permRead) || opens(ztree.SetData, jute.PermAll&^permRead) {
			paths = append(paths, c.Chroot+d.path)
		}
	}
	return paths
}

var anonymous = acl.Client{Principal: "User:ANONYMOUS"}

// DeniesAnonymous reports whether an authorizer with these settings denies a client without credentials whatever no ACL allows.
func DeniesAnonymous(superUsers []string, allowIfNoACL bool) bool {
	policy := acl.Policy{SuperUsers: superUsers}
	return !allowIfNoACL && !policy.Super(anonymous)
}

// AccessFindings reports the ZooKeeper clients that an authorizer with these settings would lock
// out. barnabas applies Kafka's ACLs to Kafka's znodes, whereas a group that kept its offsets in
// ZooKeeper needed no ACL before.
func (c *Cluster) AccessFindings(superUsers []string, allowIfNoACL bool) []Finding {
	policy := acl.Policy{SuperUsers: superUsers, Open: allowIfNoACL}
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
