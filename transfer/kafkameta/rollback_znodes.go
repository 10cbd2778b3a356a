package kafkameta

import (
	"bytes"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// This file plans the znodes that are copied: those of applications, and those of Kafka that barnabas stores
// unconverted, such as ACLs. A side is the inside or the outside of the chroot. In barnabas both are one tree,
// so the side of a top-level znode comes from the adoption, from the operator, or from how it was created.

const (
	maxZnodeBytes         = 1_000_000 // fits into a request with ZooKeeper's default jute.maxbuffer
	maxSnapshotZnodeBytes = 0xfffff   // that default itself
	maxCounterGap         = 1_000_000 // ZooKeeper raises a sequence counter only by creating that many children
)

// put adds a znode to the plan, and reports if ZooKeeper may not accept its size.
func (p *planner) put(absolute string, n zkclient.Node) {
	switch {
	case p.ReplacesFiles && len(n.Data) > maxSnapshotZnodeBytes && len(n.Data) > p.largestAdopted():
		p.block("ZooKeeper would not start with znodes that exceed its jute.maxbuffer",
			"delete or shorten them. Without a serving cluster, raise that limit for ZooKeeper and Kafka, and roll back manually", absolute)
	case !p.ReplacesFiles && len(n.Data) > maxZnodeBytes:
		p.warn("znodes may exceed ZooKeeper's request limit", "raise jute.maxbuffer for ZooKeeper and Kafka first", absolute)
	}
	p.Znodes[absolute] = n
}

// largestAdopted is a size of data that the ensemble is known to accept.
func (p *planner) largestAdopted() (size int) {
	for _, n := range p.Source.Znodes {
		size = max(size, len(n.Data))
	}
	return size
}

func (p *planner) putJSON(inChroot string, doc any) {
	data, _ := json.Marshal(doc) // only strings and integers
	p.put(p.Chroot+inChroot, zkclient.Node{Data: data})
}

// copyZnodes plans the persistent znodes. Each subtree returns to the side of the chroot that it came from.
func (p *planner) copyZnodes() {
	for _, n := range p.Source.Znodes {
		p.keepsTTLs = p.keepsTTLs || n.TTL > 0
	}
	p.view.ZnodeChildren("/", func(name string, z *state.Znode) bool {
		if name == "" {
			return true
		}
		if p.belongsInChroot(name, z) {
			p.prefixes[name] = p.Chroot
		}
		p.copyZnode(p.prefixes[name], "/"+name, z)
		return true
	})
	root, exists := p.view.Znode("/")
	switch {
	case !exists:
	case p.ReplacesFiles:
		p.warnOfLockout("/", root)
	case p.wasRestricted("/", root): // Write leaves the root alone
		p.risk(rootACL, "/")
	}
	for name := range p.InChroot {
		_, exists := p.view.Znode("/" + name)
		if !exists || p.Chroot == "" || p.hasAdoptedSide(name) {
			p.warn("--inside-chroot and --outside-chroot apply only to new top-level znodes of a cluster with a chroot, and not to", "", "/"+name)
		}
	}
}

// hasAdoptedSide reports whether the adoption shows on which side of the chroot a top-level name belongs.
func (p *planner) hasAdoptedSide(name string) bool {
	_, had := p.Source.Znodes["/"+name]
	return had || p.Source.InChroot[name] || name == "zookeeper" || ztree.Kafkas("/"+name)
}

// belongsInChroot decides the side of a top-level znode. In barnabas, both sides are the same.
func (p *planner) belongsInChroot(name string, z *state.Znode) bool {
	top := "/" + name
	inside, named := p.InChroot[name]
	endsWithBarnabas := z.Stat.Session() != 0 && !p.ReplacesFiles
	switch {
	case p.hasAdoptedSide(name):
		return ztree.Kafkas(top) || p.Source.InChroot[name]
	case named:
		return inside
	case p.Chroot == "" || endsWithBarnabas:
	case z.Root == p.Chroot:
		p.warn("new top-level znodes are written inside the chroot "+p.Chroot+", where they were created", "if that is wrong, pass --outside-chroot", top)
		return true
	case z.Root == "/":
		p.warn("new top-level znodes are written outside the chroot "+p.Chroot+", where they were created", "if that is wrong, pass --inside-chroot", top)
	default:
		p.warn("the side of new top-level znodes is unclear, so they are written outside the chroot "+p.Chroot,
			"if their clients use the chroot, pass --inside-chroot", top)
	}
	return false
}

// copyZnode plans a persistent znode and its descendants. at is its path in barnabas, and prefix is the chroot
// or "". It leaves out what the release could not load.
func (p *planner) copyZnode(prefix, at string, z *state.Znode) {
	if z.Stat.Session() != 0 || !isCopied(at) {
		return
	}
	p.view.ZnodeChildren(at, func(name string, child *state.Znode) bool {
		p.copyZnode(prefix, path.Join(at, name), child)
		return true
	})
	n := zkclient.Node{
		Creates:  z.Stat.Creates,
		Czxid:    int64(z.Stat.Czxid),
		Mzxid:    int64(z.Stat.Mzxid),
		Mtime:    z.Stat.Mtime,
		Aversion: z.Stat.Aversion,
	}
	n.Container, n.TTL = z.Stat.Lifetime()
	if p.ReplacesFiles && n.TTL > 0 && !p.keepsTTLs {
		p.warn("the ensemble had no TTL znodes and may not support them, so these become persistent", "delete them when they are no longer needed", at)
	}
	if !z.Null {
		n.Data = append([]byte{}, z.Data...)
	}
	for _, a := range z.ACL {
		n.ACL = append(n.ACL, jute.ACL(a))
	}
	if ztree.Kafkas(at) && !within(at, "/consumers") {
		p.warnOfLockout(at, z)
	}
	old, had := p.Source.Znodes[at]
	guardsGroup := below(at, "/consumers") && !hasOpenACL(z)
	switch {
	case !p.ReplacesFiles && !ztree.Kafkas(at) && n.Creates-old.Creates > maxCounterGap:
		p.warn("sequence counters are too far ahead to restore, so sequential names will repeat", "let their applications drain these znodes first", at)
	case had && bytes.Equal(old.Data, n.Data): // Kafka has run with it
	case !had && len(n.Data) == 0 && implicitDirectory(at) && !guardsGroup:
		return
	case state.HoldsACLs(at):
		n.Data = p.supportedACLs(at, n.Data)
		if n.Data == nil {
			return
		}
	case below(at, "/delegation_token/tokens") && !p.readsToken(n.Data):
		p.cannotHold("delegation tokens", path.Base(at))
		return
	}
	p.put(prefix+at, n)
}

// warnOfLockout reports a znode below which Kafka writes, if its ACL has been restricted since the adoption.
// Whether the ACL admits Kafka depends on credentials that only ZooKeeper can check.
func (p *planner) warnOfLockout(at string, z *state.Znode) {
	if p.wasRestricted(at, z) {
		p.warn("Kafka cannot start or elect a controller unless it may write below these znodes, whose ACLs have been restricted since the switch",
			"unless they admit Kafka's ZooKeeper user, run `setAcl PATH world:anyone:cdrwa` in zkCli.sh as a super user", at)
	}
}

// wasRestricted reports whether a znode's ACL has been set since the adoption, and does not admit everyone.
func (p *planner) wasRestricted(at string, z *state.Znode) bool {
	return z.Stat.Aversion > p.Source.Znodes[at].Aversion && !hasOpenACL(z)
}

func hasOpenACL(z *state.Znode) bool {
	return len(z.ACL) == 0 || slices.Contains(z.ACL, state.ACL(jute.OpenACL[0]))
}

// readsToken reports whether the release can load the znode of a delegation token.
func (p *planner) readsToken(data []byte) bool {
	switch {
	case p.Release.Before("1.1"):
		return false // it has no delegation tokens
	case p.Release.Before("3.3"):
		return bytes.Contains(data, []byte(`"version":1`)) // later versions came with KIP-373
	}
	return true
}

// implicitDirectory reports whether barnabas has a directory where Kafka may have none. Write
// creates it if it has children.
func implicitDirectory(at string) bool {
	if p := state.ParsePath(at); p.Group != "" {
		return p.Kind == state.PathGroupDir && (at == state.GroupDir(p.Group) || within(at, state.GroupDir(p.Group)+"/offsets"))
	}
	return state.IsRoot(at) || strings.HasPrefix(at, "/kafka-acl") || within(at, "/delegation_token")
}
