package operations

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// laxReplacement returns a cluster that keeps records forever, and a replacement for its dead third
// broker that would not.
func laxReplacement(t *testing.T) (*harness.Cluster, *harness.Node) {
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"log.retention.hours": "-1"}})
	n := c.Node(3)
	n.Kill()
	n.Replace()
	n.Configure(map[string]string{"log.retention.hours": "1"})
	return c, n
}

func TestLaxerNodeJoinsOnlyWithTheOverride(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c, n := laxReplacement(t)
		n.Start()
		testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckExited(n) })
		fixture.WantContains(t, n.Log(20), "log.retention.ms is 3600000 here, but -1 on node", "--allow-different-settings")
		n.Kill()
		c.Node(1).AwaitVoters(3) // the dead voter was not removed

		for _, override := range []string{"true", "false"} { // a restart needs none
			n.Configure(map[string]string{"barnabas.allow.different.settings": override})
			n.Start()
			fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
			fixture.AwaitLog(t, n, "a setting differs", "log.retention.ms")
			const difference = "log.retention.ms differs between nodes: -1 on nodes 1, 2 and 3600000 on node 3"
			fixture.AwaitCLI(t, "WARN  Settings: "+difference, "cluster", "doctor", "-a", c.Node(1).Admin)
			fixture.WantContains(t, fixture.AdminText(t, n.Admin, "/"), difference)
			n.Stop()
		}
	})
}

func TestDynamicSettingsOverrideDifferentFiles(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c, n := laxReplacement(t)
		fixture.AwaitCLI(t, "", "config", "set", "broker", "all", "log.retention.ms=86400000", "-b", c.Node(1).Kafka)
		fixture.AwaitCLI(t, "86400000", "config", "get", "broker", "1", "-b", c.Node(1).Kafka)
		n.Start()
		fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
		if out := fixture.AwaitCLI(t, "", "cluster", "doctor", "-a", n.Admin); strings.Contains(out, "Settings") {
			t.Error(out)
		}
	})
}

// checkInheritance replaces every node of a cluster that has the directories and settings of an adopted
// one. The replacements have neither. They run binary, unless that is empty.
func checkInheritance(t *testing.T, c *harness.Cluster, binary string) {
	kept := map[string]string{"log.segment.delete.delay.ms": "60000", "delete.topic.enable": "false", "replica.lag.time.max.ms": "30000"}
	dirs := map[*harness.Node]string{}
	for _, n := range c.Nodes {
		dirs[n] = n.LogDirs()[0]
		n.Configure(map[string]string{"log.dirs": filepath.Join(dirs[n], "__barnabas-0", "data")})
		text, err := os.ReadFile(n.Config)
		for key, value := range kept { // the next call of Configure drops them
			text = fmt.Appendf(text, "%s=%s\n", key, value)
		}
		if err := errors.Join(err, os.WriteFile(n.Config, text, 0o644)); err != nil {
			t.Fatal(err)
		}
		n.Start()
	}
	c.AwaitServing()
	wantSettings := func(n *harness.Node) {
		fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
		out := fixture.AwaitCLI(t, "", "config", "get", "broker", fmt.Sprint(n.ID), "--all", "-b", n.Kafka)
		for key, value := range kept {
			if !regexp.MustCompile(key + `\W+` + value + `\b`).MatchString(out) {
				t.Errorf("node %d lacks %s=%s:\n%s", n.ID, key, value, out)
			}
		}
	}
	for _, n := range c.Nodes {
		n.Kill()
		n.Configure(map[string]string{"log.dirs": dirs[n], "barnabas.allow.different.settings": fmt.Sprint(n.ID == 2)})
		n.Replace()
		if binary != "" {
			n.Use(binary)
		}
		n.Start()
		wantSettings(n)
		n.AwaitVoters(3)
	}
	n := c.Node(1)
	n.Stop()
	kept["delete.topic.enable"] = "true" // the file takes precedence, and the rest survives a restart
	n.Configure(map[string]string{"delete.topic.enable": "true"})
	n.Start()
	wantSettings(n)
}

func TestNewNodesInheritKeptDefaults(t *testing.T) {
	harness.Run(t, func(t *testing.T) { checkInheritance(t, harness.Prepare(t, harness.Options{Nodes: 3}), "") })
}

func TestKeptDefaultsAreInheritedFromTheLastRelease(t *testing.T) {
	t.Parallel()
	old, _ := harness.Earlier(t)
	checkInheritance(t, harness.Prepare(t, harness.Options{Nodes: 3, Binary: old}), harness.Binary(t, false))
}
