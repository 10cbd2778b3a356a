package core_test

import (
	"testing"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestSightAppliesToClientsWithAPrincipal(t *testing.T) {
	onlyAnn := core.Sight(func(_ *state.View, who acl.Client) func(string) bool {
		return func(string) bool { return who == acl.Client{Principal: "User:ann", Host: "h"} }
	})
	for name, c := range map[string]struct {
		sight     core.Sight
		principal string
		want      bool
	}{
		"authorized":          {onlyAnn, "User:ann", true},
		"not authorized":      {onlyAnn, "User:bob", false},
		"no stored principal": {onlyAnn, "", true},
		"no authorizer":       {nil, "User:bob", true},
	} {
		allows := c.sight.OfWriter(nil, state.Writer{Principal: c.principal, Host: "h"})
		if allows("t") != c.want {
			t.Errorf("%s: the topic is visible: %t", name, !c.want)
		}
	}
}

// The table is that of Kafka's ConsumerGroupMigrationPolicy.
func TestMigrationPolicies(t *testing.T) {
	for policy, want := range map[core.Migration]struct{ up, down bool }{
		core.MigrateBoth: {true, true},
		core.MigrateUp:   {true, false},
		core.MigrateDown: {false, true},
		core.MigrateNone: {false, false},
	} {
		if policy.Upgrades() != want.up || policy.Downgrades() != want.down {
			t.Errorf("policy %d upgrades: %t, downgrades: %t", policy, policy.Upgrades(), policy.Downgrades())
		}
	}
}
