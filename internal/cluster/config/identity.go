package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func (p *parser) identity(c *Config) {
	c.NodeID = id.NoBroker
	if n, ok := p.ints["broker.id"]; ok {
		c.NodeID = id.BrokerID(n)
	}
	if n, ok := p.ints["node.id"]; ok {
		if old, both := p.ints["broker.id"]; both && old != n {
			p.fault("node.id", "%d and broker.id %d differ: set only one of them", n, old)
		}
		c.NodeID = id.BrokerID(n)
	}
	if roles, ok := p.lists["process.roles"]; ok {
		p.roles(c, roles)
	}
	c.ClusterID = p.clusterID()
	c.DirectoryID = id.DirectoryID(p.given["barnabas.directory.id"])
	if c.DirectoryID != "" && !directoryIDForm.MatchString(string(c.DirectoryID)) {
		p.fault("barnabas.directory.id", "%q is not 1 to 64 characters of A-Z a-z 0-9 _ -", c.DirectoryID)
	}
	c.Replace = p.ints["barnabas.replace"] == 1
	if c.Replace && c.NodeID == id.NoBroker {
		p.fault("barnabas.replace", "needs the node.id of the lost broker that this node replaces")
	}
	c.AllowDifferentSettings = p.ints["barnabas.allow.different.settings"] == 1
	c.Token = p.given["barnabas.token"]
	c.Secret = p.given["barnabas.cluster.secret"]
	c.Certificate = p.given["cluster.certificate"]
	if c.Secret != "" && len(c.Secret) < shortestSecret {
		p.fault("barnabas.cluster.secret", "has fewer than %d characters, so anyone who reaches the cluster port could guess it offline: "+
			"use the output of `openssl rand -hex 16`. "+
			"If the cluster was created with this secret, remove the key and run `barnabas cluster certify`", shortestSecret)
	}
	c.Maintenance = p.ints["barnabas.maintenance"] == 1
	c.Rack = p.given["broker.rack"]
	p.quorum(c)
	dirs := p.lists["log.dirs"]
	if !p.has("log.dirs") && p.has("log.dir") {
		dirs = p.lists["log.dir"]
	}
	if len(dirs) == 0 {
		p.fault("log.dirs", "names no directory")
		return
	}
	for i, d := range dirs {
		dirs[i] = filepath.Clean(d)
		if slices.Contains(dirs[:i], dirs[i]) {
			p.fault("log.dirs", "names %s twice", d)
		}
	}
	c.DataDirs = dirs
}

// clusterID returns the configured cluster ID, or "".
func (p *parser) clusterID() string {
	const key = "barnabas.cluster.id"
	given, secret := p.given[key], p.given["barnabas.cluster.secret"]
	switch {
	case given == "from-secret" && secret == "":
		p.fault(key, "from-secret needs barnabas.cluster.secret")
	case given == "from-secret":
		// Existing clusters depend on this formula, which the Helm chart applies when it knows the secret.
		sum := sha256.Sum256([]byte(secret))
		return hex.EncodeToString(sum[:11])
	case given != "" && !clusterIDForm.MatchString(given):
		p.fault(key, "%q is not 22 characters of A-Z a-z 0-9 _ -", given)
	}
	return given
}

// shortestSecret holds 128 bits in base64.
const shortestSecret = 22

func (p *parser) quorum(c *Config) {
	seen := map[id.DirectoryID]bool{}
	for _, item := range p.lists["barnabas.voters"] {
		dir, addr, ok := strings.Cut(item, "@")
		if !ok || !directoryIDForm.MatchString(dir) {
			p.fault("barnabas.voters", "%q is not <directory id>@host:port", item)
			continue
		}
		if !p.reachable("barnabas.voters", addr) {
			continue
		}
		if seen[id.DirectoryID(dir)] {
			p.fault("barnabas.voters", "%s is named twice", dir)
		}
		seen[id.DirectoryID(dir)] = true
		c.Voters = append(c.Voters, Voter{Directory: id.DirectoryID(dir), Address: addr})
	}
	for _, addr := range p.lists["barnabas.join"] {
		if p.reachable("barnabas.join", addr) {
			c.Join = append(c.Join, addr)
		}
	}
	if len(c.Voters) == 0 {
		return
	}
	if len(c.Voters)%2 == 0 {
		p.fault("barnabas.voters", "%d voters: list an odd number", len(c.Voters))
	}
	if len(c.Join) > 0 && !c.Replace {
		p.fault("barnabas.join", "cannot be used with barnabas.voters, except with barnabas.replace: a node either bootstraps or joins")
	}
	if c.ClusterID == "" {
		p.fault("barnabas.voters", "needs barnabas.cluster.id")
	}
	if !seen[c.DirectoryID] {
		p.fault("barnabas.voters", "does not name this node's barnabas.directory.id %q", c.DirectoryID)
	}
}

// reachable checks an address that others must dial.
func (p *parser) reachable(key, addr string) bool {
	host, port, err := splitHostPort(addr)
	if err == nil && (host == "" || port == 0) {
		err = fmt.Errorf("%q needs a host and a port", addr)
	}
	if err != nil {
		p.fault(key, "%v", err)
	}
	return err == nil
}
