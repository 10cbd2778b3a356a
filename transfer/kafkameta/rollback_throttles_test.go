package kafkameta

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestThrottlesOfMovesDoNotReachKafka(t *testing.T) {
	const rate, list = "leader.replication.throttled.rate", "follower.replication.throttled.replicas"
	for name, c := range map[string]struct {
		typ, entity, key  string
		before, now, want string
	}{
		"rate of a move":            {"brokers", "1", rate, "", "100", ""},
		"rate that a move replaced": {"brokers", "1", rate, "900", "100", "900"},
		"Kafka's rate":              {"brokers", "1", rate, "900", "900", "900"},
		"cluster-wide rate":         {"brokers", "<default>", rate, "100", "100", "100"},
		"list of a move":            {"topics", "events", list, "", "0:1,0:2", ""},
		"list that a move extended": {"topics", "events", list, "0:0,0:1", "0:1,0:2", "0:1"},
		"list that a move emptied":  {"topics", "events", list, "", "", ""},
		"whole topic":               {"topics", "events", list, "", "*", "*"},
	} {
		at, source := "/kafka"+configPath(c.typ, c.entity), znodes{}
		if c.before != "" {
			source[at] = fmt.Sprintf(`{"version":1,"config":{%q:%q}}`, c.key, c.before)
		}
		in := sourceInput(t, sourceTree(source))
		s := adopt(t, in)
		s.apply(fmt.Sprintf(`set_config{type:%q name:%q entries{name:%q value:%q}}`, c.typ, c.entity, c.key, c.now))
		r := s.plan(in.Cluster, "1.1.1")
		var doc configDoc
		check(t, json.Unmarshal(r.Znodes[at].Data, &doc))
		got, isSet := doc.Config[c.key]
		equal(t, name, got, c.want)
		equal(t, name+": set", isSet, c.want != "")
		equal(t, name+": reported as removed", mentions(r.Findings, "return to what Kafka had"), c.now != c.want)
		equal(t, name+": reported as kept", mentions(r.Findings, "Kafka keeps these replication throttles"), c.want != "")
	}
}

func TestRollbackKeepsTheOperatorsThrottle(t *testing.T) {
	const (
		rate, list = ofBroker + "leader.replication.throttled.rate", ofEvents + "leader.replication.throttled.replicas"
		permanent  = " " + ofSingle + "leader.replication.throttled.replicas=*"
		move       = " " + list + "=0:1"
	)
	for name, c := range map[string]struct {
		settingsCase
		path, want string
	}{
		"raised rate":            {settingsCase{had: rate + "=100", set: rate + "=900" + move}, rate, "900"},
		"lowered rate in use":    {settingsCase{had: rate + "=900", set: rate + "=100" + permanent}, rate, "100"},
		"new rate in use":        {settingsCase{set: rate + "=100" + permanent + move}, rate, "100"},
		"rate in use and a move": {settingsCase{had: rate + "=900", set: rate + "=100" + permanent + move}, rate, "900"},
		"rate of a move":         {settingsCase{set: rate + "=100" + move}, rate, noValue},
		"overridden rate":        {settingsCase{had: rate + "=900", overrides: Overrides{rate: {Value: "77"}}}, rate, "77"},
		"overridden list":        {settingsCase{overrides: Overrides{list: {Value: "0:1"}}}, list, "0:1"},
	} {
		c.release = "1.1"
		equal(t, name, exportedValue(t, c.plan(t), c.path), c.want)
	}
}
