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
func (v Tree) ipConfig(name string) (*state.Config, bool) {
	for _, config := range []string{state.ConfigName(name), name} {
		if c, ok := v.s.Config(state.IPConfigs, config); ok && ipName(config) == name {
			return c, true
		}
	}
	return nil, false
}

// storesIPsDir reports whether the stored /config already counts ipsPath as a child.
func (v Tree) storesIPsDir() bool {
	_, ok := v.s.Znode(ipsPath)
	return ok
}

// ipNode returns ipsPath or a znode below it.
func (v Tree) ipNode(path string) (Node, bool) {
	if name, below := strings.CutPrefix(path, ipsPath+"/"); below {
		c, ok := v.ipConfig(name)
		if !ok {
			return Node{}, false
		}
		data := configJSON(c)
		return Node{Data: data, Stat: stat(&c.Stat, len(data))}, true
	}
	parent, ok := v.s.Znode(configPath)
	if !ok {
		return Node{}, false
	}
	dir := directoryStat(int64(parent.Stat.Czxid), int64(parent.Stat.Czxid), parent.Stat.Ctime, int32(len(v.appendIPs(nil))))
	v.s.Configs(state.IPConfigs, func(c *state.Config) bool {
		dir.Pzxid = max(dir.Pzxid, int64(c.Stat.Czxid))
		return true
	})
	if z, ok := v.s.Znode(ipsPath); ok { // its ACL still applies
		dir.Aversion = z.Stat.Aversion
		return Node{Stat: dir, ACL: acls(z.ACL)}, true
	}
	return Node{Stat: dir}, true
}

// appendIPs appends the children of ipsPath.
func (v Tree) appendIPs(names []string) []string {
	var ips []string
	v.s.Configs(state.IPConfigs, func(c *state.Config) bool {
		ips = append(ips, ipName(c.Name))
		return true
	})
	slices.Sort(ips)
	return append(names, slices.Compact(ips)...)
}

// planIPConfig plans a write to /config/ips/<name>.
func (v Tree) planIPConfig(w Write, name string) Plan {
	p := state.Path{Kind: state.PathConfig, Type: state.IPConfigs}
	c, exists := v.ipConfig(name)
	switch addr, err := netip.ParseAddr(name); {
	case exists:
		p.Name = c.Name
	case w.Op != jute.OpCreate:
		return v.planReadOnly(w)
	case name == state.AllBrokers: // the default of every entity type has this name
		p.Name = name
	case err != nil || strings.Contains(name, "/"):
		return refuse(statepb.Code_INVALID, "%s: the name must be an IP address or <default>", w.Path)
	case addr.Unmap().String() != name:
		return refuse(statepb.Code_INVALID, "%s: write the address as %s", w.Path, addr.Unmap())
	default:
		p.Name = state.ConfigName(name)
	}
	return v.planConfig(w, p)
}
