package ztree

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Writes to /config/<type>/<name>. That znode is rendered from a configuration in the metadata, so a write
// becomes the command that replaces or removes the configuration.

// belowConfig returns the /config/<type>/<name> ancestor of path, if it has one.
func belowConfig(path string) (entity string, below bool) {
	rest, ok := strings.CutPrefix(path, configDir)
	if !ok {
		return "", false
	}
	typ, rest, ok := strings.Cut(rest, "/")
	name, _, below := strings.Cut(rest, "/")
	return configDir + typ + "/" + name, ok && below && state.ConfigType(typ)
}

// configDoc is the JSON in /config/<type>/<name>.
type configDoc struct {
	Version json.Number       `json:"version"`
	Config  map[string]string `json:"config"`
}

// planConfig plans a write to the configuration that p names. The state machine checks the version, and
// repeats the check for existence (CreateOnly, ExistsOnly).
func (tr Tree) planConfig(w Write, p state.Path) Plan {
	if w.Op == jute.OpSetACL || w.hasCreateFlags() {
		return tr.planReadOnly(w)
	}
	set := &statepb.SetConfig{Type: p.Type, Name: p.Name, Replace: true, ZnodeVersion: w.Version}
	plan := command(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: set}})
	plan.Path = w.Path
	if w.Op == jute.OpDelete {
		set.RemoveRow = true
		return plan
	}
	// written is the configuration as it will be rendered, whose size the reply's Stat needs.
	var written state.Config
	plan.length = len(configJSON(&written))
	plan.user = p.Type == "users"
	set.CreateOnly = w.Op == jute.OpCreate
	set.ExistsOnly = w.Op == jute.OpSetData
	if w.Op == jute.OpCreate {
		set.ZnodeVersion = -1
	}
	_, exists := tr.s.Config(p.Type, p.Name)
	user, _, belowUser := strings.Cut(p.Name, "/")
	if _, userExists := tr.s.Config("users", user); belowUser && !userExists {
		return refuse(statepb.Code_NO_NODE, "%s: user %s does not exist", w.Path, user)
	}
	switch {
	case w.Op == jute.OpCreate && exists:
		return refuse(statepb.Code_NODE_EXISTS, "%s exists", w.Path)
	case w.Op == jute.OpSetData && !exists:
		return refuse(statepb.Code_NO_NODE, "%s does not exist", w.Path)
	case w.Op == jute.OpCreate && len(w.Data) == 0:
		return plan // created as a parent directory: the configuration is empty
	}
	var doc configDoc
	if err := decode(w.Data, &doc); err != nil {
		return refuse(statepb.Code_INVALID, "%s: %v", w.Path, err)
	}
	if doc.Version != "1" {
		return refuse(statepb.Code_INVALID, "%s: version must be 1", w.Path)
	}
	for _, k := range slices.Sorted(maps.Keys(doc.Config)) {
		if p.Type == "brokers" && state.SecretSetting(k) {
			return refuse(statepb.Code_INVALID,
				"%s: secrets are not stored in the metadata: set %.200s in the broker's configuration file instead",
				w.Path, k)
		}
		set.Entries = append(set.Entries, &statepb.ConfigEntry{Name: k, Value: doc.Config[k]})
		written.Entries = append(written.Entries, state.KV{Name: k, Value: doc.Config[k]})
	}
	plan.length = len(configJSON(&written))
	return plan
}
