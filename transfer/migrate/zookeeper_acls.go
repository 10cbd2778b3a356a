package migrate

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkadefaults"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// ZooKeeper applies znode ACLs to exists and to watch events only since 3.8.4 and 3.9.2. Applications of an
// earlier release depend on that: Curator calls exists on every ancestor of a znode that it creates.

const existsACLKey = kafkadefaults.ExistsACLKey

// planExistsACL keeps the ensemble's rule. If nothing shows its release, the stricter default applies.
func (pl *planner) planExistsACL(ctx context.Context, in *inspection) {
	p := &in.plan
	checks, known := pl.ensembleChecksExists(ctx, in.tree)
	if known {
		p.ExistsSkipsACL = new(!checks)
	} else {
		p.ExistsSkipsACL = pl.record.ExistsSkipsACL
	}
	switch {
	case p.ExistsSkipsACL == nil:
		if protected := readProtected(in.tree); len(protected) > 0 && !pl.setsAny(existsACLKey) {
			override := shell.Option("--override", existsACLKey+"=false")
			in.findings.warn(fmt.Sprintf("if it is older than 3.8.4, or is 3.9.0 or 3.9.1, pass %s on every host", override),
				"ZooKeeper does not report its release, so exists and watches will need Read permission on %s",
				display.Abbreviate(protected))
		}
	case *p.ExistsSkipsACL:
		p.Derived[existsACLKey] = "false"
	}
}

func (pl *planner) ensembleChecksExists(ctx context.Context, tree *zkclient.Tree) (checks, known bool) {
	_, hasQuota := tree.Nodes["/zookeeper/quota"]
	_, hasConfig := tree.Nodes["/zookeeper/config"]
	if hasQuota && !hasConfig && !slices.Contains(tree.Unreadable, "/zookeeper/config") {
		return false, true // that znode came with 3.5
	}
	version := pl.ensembleVersion(ctx, tree)
	return checksExists(version), version != nil
}

func checksExists(version []int) bool {
	first := []int{3, 8, 4}
	if slices.Compare(version, []int{3, 9}) > 0 {
		first = []int{3, 9, 2}
	}
	return slices.Compare(version, first) >= 0
}

type dialer = func(ctx context.Context, addr string) (net.Conn, error)

var versionLine = lazyregexp.New(`Zookeeper version: (\d+)\.(\d+)\.(\d+)`)

// zooKeeperVersion returns the three numbers of a server's release, or nil if it does not report them. srvr is
// the only four-letter word that every release allows by default.
func zooKeeperVersion(ctx context.Context, dial dialer, addr string) (version []int) {
	match := versionLine.FindSubmatch(fourLetterWord(ctx, dial, addr, "srvr", 4096))
	if match == nil {
		return nil
	}
	for _, digits := range match[1:] {
		n, _ := strconv.Atoi(string(digits))
		version = append(version, n)
	}
	return version
}

// fourLetterWord returns up to limit bytes of a server's response, or nil if there is none.
func fourLetterWord(ctx context.Context, dial dialer, addr, word string, limit int64) []byte {
	const timeout = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if _, err := io.WriteString(conn, word); err != nil {
		return nil
	}
	response, _ := io.ReadAll(io.LimitReader(conn, limit)) // a server may reset the connection after its response
	return response
}

// readProtected returns the znodes that not everyone may read.
func readProtected(tree *zkclient.Tree) []string {
	const permRead = 1 // ZooDefs.Perms.READ
	return slices.DeleteFunc(slices.Sorted(maps.Keys(tree.Nodes)), func(path string) bool {
		acl := tree.Nodes[path].ACL
		for _, entry := range acl {
			if entry.Scheme == "world" && entry.Perms&permRead != 0 {
				return true
			}
		}
		return len(acl) == 0
	})
}

// keepExistsACL lists the rule among the kept defaults.
func (r *CheckReport) keepExistsACL(properties map[string]string, p plan) {
	if properties[existsACLKey] == "" && p.Derived[existsACLKey] != "" {
		r.KeptDefaults = append(r.KeptDefaults, kafkameta.Default{
			Key:    existsACLKey,
			Value:  p.Derived[existsACLKey],
			Reason: "exists and watches need no permission in a znode's ACL, as in this release of ZooKeeper",
		})
	}
}
