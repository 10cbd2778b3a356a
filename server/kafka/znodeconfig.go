package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
)

// CheckZnodeConfig returns why a configuration that is written to a znode under /config would not take
// effect, or nil. changed has the entries of c that are not stored yet. Except for brokers, it accepts
// unknown keys, which Kafka ignores too. CheckTopicSetting validates the values of a topic.
func CheckZnodeConfig(v *state.View, c *statepb.SetConfig, changed []*statepb.ConfigEntry) error {
	switch {
	case len(changed) == 0, c.Type == "topics":
		return nil
	case c.Type == "brokers":
		return checkZnodeBroker(v, c.Name, changed)
	}
	return checkZnodeClient(c, changed)
}

// checkZnodeBroker applies the rules of AlterConfigs, except that the broker need not be registered yet.
func checkZnodeBroker(v *state.View, name string, changed []*statepb.ConfigEntry) error {
	if _, isID := state.ParsePartition(name); !isID && name != state.AllBrokers { // an ID is written like a partition
		return fmt.Errorf("invalid broker ID %s; use %s, or a number without a sign or leading zeros", clip(name), state.AllBrokers)
	}
	values := make(map[string]string, len(changed))
	for _, e := range changed {
		values[e.Name] = e.Value
	}
	if f := cmp.Or(brokerConfigs.accept(values, map[string]string{}), checkBrokerScope(name, changed)); f != nil {
		return errors.New(f.text)
	}
	return nil
}

// checkZnodeClient validates the quotas and credentials of a user, client ID or address.
func checkZnodeClient(c *statepb.SetConfig, changed []*statepb.ConfigEntry) error {
	name, err := url.QueryUnescape(c.Name)
	if err != nil {
		return fmt.Errorf("the name %s must be URL-encoded: %w", clip(c.Name), err)
	}
	for _, e := range changed {
		switch kind := quota.Kind(e.Name); kind {
		case quota.Produced, quota.Consumed, quota.RequestTime, quota.Mutations, quota.Connections:
			if (kind == quota.Connections) != (c.Type == state.IPConfigs) {
				return fmt.Errorf("quota key %s is not valid for this entity type", kind)
			}
			if rate, err := strconv.ParseFloat(e.Value, 64); err != nil || !(rate > 0) || math.IsInf(rate, 1) {
				return fmt.Errorf("%s must be a number greater than 0, not %s", kind, clip(e.Value))
			}
		default:
			if encoded := state.ConfigName(name); c.Type == "users" && strings.HasPrefix(e.Name, "SCRAM-") && encoded != c.Name {
				return fmt.Errorf("the credentials of user %s belong in /config/users/%s", clip(name), clip(encoded))
			}
		}
	}
	return nil
}
