package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/chaos/apps"
	"github.com/barnabas-mq/barnabas/integration/chaos/gateway"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file has the checks of a plan that package plan cannot make, because they need the backend or the files
// that the plan names. Each mistake is recorded with the path of its field, such as /topics/0/input.

// parse reads a plan, applies the overrides and validates the result. Its paths are relative to dir.
func (b backend) parse(text, dir string, o overrides) (plan.Plan, error) {
	return plan.Parse(text, func(p *plan.Plan, m *plan.Mistakes) {
		o.apply(p)
		b.validate(p, m, dir)
	})
}

// validate adds a plan's mistakes to m. It also makes its paths absolute, which are relative to dir.
func (b backend) validate(p *plan.Plan, m *plan.Mistakes, dir string) {
	p.Validate(m)
	checkApps(p, m, dir)
	b.checkTopics(p, m, dir)
	checkClusterSize(p, m)
	b.checkSettings(p.Config.Settings, m)
	_, err := b.adoptedDefaults(p.Config.Adopted)
	m.Require(err == nil, "/config/adopted", "%v", err)
}

// checkApps resolves and reads the directory and the key store of each application.
func checkApps(p *plan.Plan, m *plan.Mistakes, dir string) {
	for i := range p.Apps {
		p.Apps[i].Dir = absolute(dir, p.Apps[i].Dir)
		_, err := os.ReadDir(p.Apps[i].Dir)
		m.Require(err == nil, fmt.Sprint("/apps/", i, "/dir"), "%v", err)
		if l := &p.Apps[i].Listener; l.Keystore != "" {
			l.Keystore = absolute(dir, l.Keystore)
			_, err = gateway.LoadKeystore(l.Keystore)
			m.Require(err == nil, fmt.Sprint("/apps/", i, "/listener/keystore"), "%v", err)
		}
	}
}

// checkTopics resolves and reads the input file of each topic. It leaves their settings to Apache Kafka if that runs.
func (b backend) checkTopics(p *plan.Plan, m *plan.Mistakes, dir string) {
	for i := range p.Topics {
		t, at := &p.Topics[i], fmt.Sprint("/topics/", i)
		if t.Input != "" && t.Input != plan.None {
			t.Input = absolute(dir, t.Input)
			_, _, err := apps.ReadInput(*t)
			m.Require(err == nil, at+"/input", "%v", err)
		}
		for key, value := range t.Settings {
			d, known := setting.Topics().Find(key)
			m.Require(b.kafka || known && d.Usable(value), at+"/settings/"+key,
				"%s=%s is not a valid topic setting; see docs/reference/topic-configuration.md",
				key, value)
		}
	}
}

// checkClusterSize rejects the events for which the cluster has too few nodes or racks.
func checkClusterSize(p *plan.Plan, m *plan.Mistakes) {
	for i, e := range p.Events {
		shrinks := e.Kind == "remove" || e.Kind == "lose"
		left := p.Machines() - p.Count("remove") - p.Count("lose")
		m.Require(!shrinks || left >= p.Config.Voters, fmt.Sprint("/events/", i), "%s would leave fewer nodes than voters", e.Kind)
		m.Require(e.Kind != "rack" || p.Config.Nodes >= 5 || p.Config.Racks >= 3, fmt.Sprint("/events/", i), "rack needs 3 racks, or at least 5 nodes")
	}
}

// checkSettings rejects what a node would reject or not recognize, and what the run must control.
func (b backend) checkSettings(settings map[string]string, m *plan.Mistakes) {
	values := map[string]string{"log.dirs": "data"}
	maps.Copy(values, settings)
	var rejected config.Faults
	_, err := config.Parse(values, "localhost")
	errors.As(err, &rejected)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		at := "/config/settings/" + key
		_, recognized := config.KeyOfVariable(strings.ToUpper(strings.NewReplacer(".", "_", "_", "__", "-", "___").Replace(key)), "")
		switch lower := strings.ToLower(key); {
		case slices.Contains([]string{"log.dirs", "log.dir", "metadata.log.dir"}, lower):
			m.Add(at, "%s cannot be set, because faults destroy data there: BARNABAS_LOGS selects where a run creates its directories", key)
		case slices.Contains([]string{"listeners", "advertised.listeners", "zookeeper.connect", "barnabas.join", "broker.id", "node.id"}, lower):
			m.Add(at, "%s cannot be set, because the run chooses the addresses and IDs", key)
		case !b.kafka:
			m.Require(recognized, at, "there is no broker setting %q; see docs/reference/broker-configuration.md", key)
			for _, why := range rejected {
				m.Require(!strings.HasPrefix(why, lower+":"), at, "%s", why)
			}
		}
	}
}

// absolute resolves a path that may be relative to dir.
func absolute(dir, path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	abs, _ := filepath.Abs(path) // fails only without a working directory
	return cmp.Or(abs, path)
}
