package group

import (
	"strconv"
	"testing"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting/settingtest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// The coordinator acts on the value that DescribeConfigs reports, also if it was stored with spaces.
func TestGroupSettingsAreInForceAsDescribed(t *testing.T) {
	for _, def := range setting.Groups() {
		if def.Type != setting.Int && def.Type != setting.Long {
			continue
		}
		for _, value := range settingtest.Extremes(def) {
			im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
			if err := im.AddConfig(state.GroupConfigs, "g", map[string]string{def.Name: " " + value}); err != nil {
				t.Fatal(err)
			}
			v := im.Finish().View()
			described := v.GroupSources("g", id.NoBroker, nil).Text(def)
			inForce := NewGroups(&core.Call{View: v}, nil).Setting("g", def.Name, -1)
			if described != value || strconv.FormatInt(inForce, 10) != value {
				t.Errorf("%s=%s is described as %s, and %d is in force", def.Name, value, described, inForce)
			}
		}
	}
}
