package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/node"
	"github.com/barnabas-mq/barnabas/node/config"
)

// containerID matches the host name that Docker and Podman generate. It does not resolve on the container's host.
var containerID = regexp.MustCompile(`^[0-9a-f]{12}$`)

// defaultHost returns the host that is advertised when none is configured.
func (g *gathered) defaultHost(hostname string, upgraded bool) string {
	if g.adopted {
		return cmp.Or(g.site.Hostname(), hostname)
	}
	if g.init && !upgraded && !g.namesCluster() && containerID.MatchString(hostname) {
		return "localhost"
	}
	return hostname
}

// namesCluster reports whether the configuration specifies the cluster that this node belongs to.
func (g *gathered) namesCluster() bool {
	return g.get("barnabas.join")+g.get("barnabas.voters")+g.get("barnabas.token") != ""
}

// mayInit decides whether --init applies to the configuration c. The node checks its own data directory and the network.
func (s sources) mayInit(c config.Config, log *slog.Logger) (bool, error) {
	if !s.init {
		return false, nil
	}
	exists, upgraded := node.InspectDataDir(c.DataDirs[0])
	for _, other := range []string{s.defaultLogDir, filepath.Dir(c.DataDirs[0])} {
		if used, _ := node.InspectDataDir(other); used && other != "" && !exists {
			other, _ = filepath.Abs(other)
			return false, fmt.Errorf("--init: log.dirs is %s, which has no data, but %s has a node's data: move the data, or set log.dirs=%[2]s", c.DataDirs[0], other)
		}
	}
	g, err := s.gather()
	if err != nil && upgraded {
		return false, nil // only the parser of 0.1.0 accepts this configuration
	} else if err != nil {
		return false, err
	}
	if g.adopted {
		return false, nil
	}
	if g.namesCluster() {
		log.Info("--init does not apply: barnabas.join, barnabas.token or barnabas.voters specifies the cluster")
		return false, nil
	}
	reason := g.initObstacle(c)
	if reason != "" {
		log.Warn("--init does not apply", "reason", reason)
	}
	return reason == "", nil
}

// initObstacle returns why initializing a cluster needs an operator's decision, or "".
func (g *gathered) initObstacle(c config.Config) string {
	const remedy = ", so there may be other brokers: remove it for a single broker, or run `barnabas cluster init` on the first and set barnabas.join on the others"
	voters := g.get("controller.quorum.voters")
	usableWithoutUsers := func(l config.Listener) bool {
		return l.SASL == nil || len(l.SASL.Passwords) > 0 || l.SASL.Tokens != nil || l.SASL.Kerberos != nil
	}
	switch {
	case c.Replace:
		return "barnabas.replace is set: also set barnabas.join"
	case g.get("zookeeper.connect") != "":
		return "zookeeper.connect is set" + remedy
	case g.get("controller.quorum.bootstrap.servers") != "":
		return "controller.quorum.bootstrap.servers is set" + remedy
	case voters != "" && (strings.Contains(voters, ",") || !strings.HasPrefix(voters, fmt.Sprintf("%d@", c.NodeID))):
		return "controller.quorum.voters lists another node" + remedy
	case !slices.ContainsFunc(c.Listeners, usableWithoutUsers):
		return "all listeners require a SCRAM user: initialize a new cluster with `barnabas cluster init --user NAME`"
	}
	return ""
}
