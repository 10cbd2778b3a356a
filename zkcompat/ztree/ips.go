package ztree

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ipsPath lists the connection quotas of addresses, as in Kafka 2.8 and later. It is rendered from
// their configurations alone. Releases up to 0.4.0 stored ordinary znodes there, which had no effect
// and are hidden.
const ipsPath = configDir + state.IPConfigs

// configZnode returns the znode of an entity's configuration, or "" if it has none.
func configZnode(typ, name string) string {
	if typ == state.IPConfigs {
		return ipsPath + "/" + ipName(name)
	}
	return state.ConfigPath(typ, name)
}

// ipName returns the znode name of an address's configuration. The Kafka API escapes the colons of an
// IPv6 address in the configuration's name, but Kafka's tools do not in the znode's.
func ipName(config string) string {
	if name, err := url.QueryUnescape(config); err == nil && state.ValidPath("/"+name) == "" && !strings.Contains(name, "/") {
		return name
	}
	return config
}

// ipConfig returns the configuration that is shown under a znode name. One that was migrated from
// Kafka is not escaped.
func (tr Tree) ipConfig(name string) (*state.Config, bool) {
	for _, config := range []string{state.ConfigName(name), name} {
		if c, ok := tr.s.Config(state.IPConfigs, config); ok && ipName(config) == name {
			return c, true
		}
	}
	return nil, false
}

// storesIPsDir reports whether the stored /config already counts ipsPath as a child.
func (tr Tree) storesIPsDir() bool {
	_, ok := tr.s.Znode(ipsPath)
	return ok
}

// ipNode returns ipsPath or a znode below it.
func (tr Tree) ipNode(path string) (Node, bool) {
	if name, below := strings.CutPrefix(path, ipsPath+"/"); below {
		c, ok := tr.ipConfig(name)
		if !ok {
			return Node{}, false
		}
		data := configJSON(c)
		return Node{Data: data, Stat: stat(&c.Stat, len(data))}, true
	}
	parent, ok := tr.s.Znode(configPath)
	if !ok {
		return Node{}, false
	}
	dir := directoryStat(int64(parent.Stat.Czxid), int64(parent.Stat.Czxid), parent.Stat.Ctime, int32(len(tr.appendIPs(nil))))
	tr.s.Configs(state.IPConfigs, func(c *state.Config) bool {
		dir.Pzxid = max(dir.Pzxid, int64(c.Stat.Czxid))
		return true
	})
	if z, ok := tr.s.Znode(ipsPath); ok { // its ACL still applies
		dir.Aversion = z.Stat.Aversion
		return Node{Stat: dir, ACL: acls(z.ACL)}, true
	}
	return Node{Stat: dir}, true
}

// appendIPs appends the children of ipsPath.
func (tr Tree) appendIPs(names []string) []string {
	var ips []string
	tr.s.Configs(state.IPConfigs, func(c *state.Config) bool {
		ips = append(ips, ipName(c.Name))
		return true
	})
	slices.Sort(ips)
	return append(names, slices.Compact(ips)...)
}

// planIPConfig plans a write to /config/ips/<name>.
func (tr Tree) planIPConfig(w Write, name string) Plan {
	p := state.Path{Kind: state.PathConfig, Type: state.IPConfigs}
	c, exists := tr.ipConfig(name)
	switch addr, err := netip.ParseAddr(name); {
	case exists:
		p.Name = c.Name
	case w.Op != jute.OpCreate:
		return tr.planReadOnly(w)
	case name == state.AllBrokers: // the default of every entity type has this name
		p.Name = name
	case err != nil || strings.Contains(name, "/"):
		return refuse(statepb.Code_INVALID, "%s: the name must be an IP address or <default>", w.Path)
	case addr.Unmap().String() != name:
		return refuse(statepb.Code_INVALID, "%s: write the address as %s", w.Path, addr.Unmap())
	default:
		p.Name = state.ConfigName(name)
	}
	return tr.planConfig(w, p)
}
