package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// configsTables are written only by configsOwner.
type configsTables struct {
	configs table[*Config] // by keyNames(type, name)
}

// configsOwner owns the dynamic configurations of all entity types.
type configsOwner struct {
	*applying
	*configsTables

	znodesOwner interface {
		bumpParent(path string, by int32, zx id.ZXID)
	}
	groupsOwner interface {
		convertSides(group string, chosen []*statepb.OffsetItem)
		obstacleToJoining(group string, chosen []*statepb.OffsetItem) string
	}
	backupOwner interface {
		dropDisabledTiers(topic string)
	}
	accountsOwner interface {
		chargeConfig(key string, bytes int)
	}
}

// defineTables installs the functions that maintain the tables' sizes.
func (s *configsOwner) defineTables() {
	s.configs.weigh = func(_ string, c *Config) int { return c.size() }
	s.configs.charge = s.accountsOwner.chargeConfig
}

// setConfig writes or removes a configuration, for the Kafka API or for a write of its znode. If that separates
// or joins the sides of groups (configs_sides.go), the same command converts them.
func (s *configsOwner) setConfig(c *statepb.SetConfig) *statepb.Result {
	if !s.configurable(c.Type) || c.Name == "" {
		return s.refuse(statepb.Code_INVALID, "no configuration of type %q for %q", c.Type, c.Name)
	}
	old, ok := s.configs.get(keyNames(c.Type, c.Name))
	mustExist := c.ExistsOnly || c.RemoveRow
	switch {
	case ok && c.CreateOnly:
		return s.refuse(statepb.Code_NODE_EXISTS, "/config/%s/%s exists", c.Type, c.Name)
	case !ok && mustExist:
		return s.refuse(statepb.Code_NO_NODE, "/config/%s/%s does not exist", c.Type, c.Name)
	case ok && c.ZnodeVersion >= 0 && mustExist && old.Stat.Version != c.ZnodeVersion:
		return s.refuse(statepb.Code_BAD_VERSION, "/config/%s/%s is at version %d", c.Type, c.Name, old.Stat.Version)
	}
	converted := s.groupsChangingSides(c)
	if r := s.checkSidesChange(converted, c); r != nil {
		return r
	}
	r := s.storeConfig(c) // it refuses no configuration that has the setting
	for _, group := range converted {
		s.groupsOwner.convertSides(group, c.JoinedOffsets)
		r.Zxid = int64(s.meta.ZXID)
	}
	return r
}

// storeConfig writes or removes the row.
func (s *configsOwner) storeConfig(c *statepb.SetConfig) *statepb.Result {
	if c.RemoveRow {
		if c.Type == "users" && s.hasClients(c.Name) {
			return s.refuse(statepb.Code_NOT_EMPTY, "clients of user %s have quotas of their own", c.Name)
		}
		s.removeConfig(c.Type, c.Name, s.zxid())
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	}
	if user, _, ok := strings.Cut(c.Name, "/"); ok && c.Type == UserClientConfigs {
		if _, ok := s.configs.get(keyNames("users", user)); !ok { // the parent znode
			s.writeConfig("users", user, nil, false)
		}
	}
	written := s.writeConfig(c.Type, c.Name, c.Entries, c.Replace)
	if c.Type == "topics" {
		s.backupOwner.dropDisabledTiers(c.Name)
	}
	return &statepb.Result{Zxid: int64(s.meta.ZXID), Stat: written.Stat.toProto(0)}
}

func (s *configsOwner) configurable(typ string) bool {
	switch typ {
	case UserClientConfigs, IPConfigs:
		return s.meta.Level >= QuotasLevel
	case ClientMetrics:
		return s.meta.Level >= ClientMetricsLevel
	}
	return ConfigType(typ) || typ == GroupConfigs
}

func (s *configsOwner) hasClients(user string) (has bool) {
	walk(s.configs.rows, keyName(UserClientConfigs)+user+"/", func(*Config) bool { has = true; return false })
	return has
}

// writeConfig merges entries into an entity's configuration or, with replace, discards the others. It creates
// the row if necessary.
func (s *configsOwner) writeConfig(typ, name string, entries []*statepb.ConfigEntry, replace bool) *Config {
	zx := s.zxid()
	key := keyNames(typ, name)
	n := Config{Type: typ, Name: name}
	old, ok := s.configs.get(key)
	if ok {
		n = *old
		n.Stat.Version++
		n.Stat.Mzxid, n.Stat.Mtime = zx, s.wallMs
	} else {
		n.Stat = s.newStat(zx, 0)
	}
	merged := map[string]string{}
	if !replace {
		for _, kv := range n.Entries {
			merged[kv.Name] = kv.Value
		}
	}
	for _, e := range entries {
		if e.Remove {
			delete(merged, e.Name)
		} else {
			merged[e.Name] = e.Value
		}
	}
	n.Entries = nil
	for k, v := range merged {
		n.Entries = append(n.Entries, KV{k, v})
	}
	slices.SortFunc(n.Entries, func(a, b KV) int { return strings.Compare(a.Name, b.Name) })
	s.configs.put(key, &n)
	kind := ConfigData
	if !ok {
		kind = ConfigCreated
		s.bumpConfigs(typ, 1, zx)
	}
	s.changed(Change{Kind: kind, ZXID: zx, Type: typ, Name: name})
	return &n
}

func (s *configsOwner) bumpConfigs(typ string, by int32, zx id.ZXID) {
	if ConfigType(typ) {
		s.znodesOwner.bumpParent("/config/"+typ, by, zx)
	}
}

func (s *configsOwner) removeConfig(typ, name string, zx id.ZXID) {
	if s.configs.del(keyNames(typ, name)) {
		s.bumpConfigs(typ, -1, zx)
		s.changed(Change{Kind: ConfigDeleted, ZXID: zx, Type: typ, Name: name})
	}
}

// importConfig keeps the values that are already set, such as the operator's password.
func (s *configsOwner) importConfig(c *Config) {
	own, ok := s.configs.get(keyNames(c.Type, c.Name))
	if !ok {
		own = &Config{}
	}
	s.writeConfig(c.Type, c.Name, configEntries(c, func(key string) bool {
		_, set := own.Get(key)
		return !set && key != VoterCount
	}), false)
}

// pauseRetention sets RetentionPaused.
func (s *configsOwner) pauseRetention() {
	s.writeConfig("brokers", AllBrokers, []*statepb.ConfigEntry{{Name: RetentionPaused, Value: "true"}}, false)
}
