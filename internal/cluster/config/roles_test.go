package config

import (
	"testing"
	"time"
)

func TestControllerOnlyNodeLeavesDutiesToBrokersUnlessItHasItsOwnSettings(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	for _, duty := range []struct {
		key, value string
		performs   func(Config) bool
	}{
		{"offsets.retention.minutes", "60", func(c Config) bool { return c.Groups.OffsetsRetention < century }},
		{"transactional.id.expiration.ms", "60000", func(c Config) bool { return c.Transactions.IDExpiry < century }},
		{"unclean.leader.election.enable", "true", func(c Config) bool { return c.Topics.UncleanElection }},
		{"auto.leader.rebalance.enable", "true", func(c Config) bool { return c.LeaderSpread.Every > 0 }},
	} {
		for _, c := range []struct {
			roles         string
			chosen, wants bool
		}{{"controller", false, false}, {"controller", true, true}, {"broker,controller", false, true}} {
			values := map[string]string{"process.roles": c.roles}
			if c.chosen {
				values[duty.key] = duty.value
			}
			cfg, err := Parse(values, "kafka1")
			if err == nil {
				cfg, err = cfg.WithDefaults(map[string]string{duty.key: duty.value}) // as a migrated cluster passes it on
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := duty.performs(cfg.LeavingDutiesToBrokers()); got != c.wants {
				t.Errorf("%s, %+v: the node performs the duty: %v", duty.key, c, got)
			}
		}
	}
}
