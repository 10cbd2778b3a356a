package health

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/node/clientports"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/membership"
)

// riskInterval is how often LogRisks looks for risks that a metadata change has introduced.
const riskInterval = 5 * time.Second

// Risks lists the ways in which the configuration endangers data or credentials, with remedies.
// They affect neither readiness nor health, because a development setup may accept them.
func (hm *Monitor) Risks() []string {
	c, v := hm.Config, hm.Raft.View()
	c.ZooKeeperSetACL = clientports.SetACLInForce(hm.Ports.BrokerConfig(), v)
	return slices.Concat(hm.volatile, exposedCredentials(c, membership.HasSCRAMUser(v)))
}

// LogRisks logs each risk when it appears.
func (hm *Monitor) LogRisks(ctx context.Context) error {
	var logged []string
	for {
		risks := hm.Risks()
		if hm.Life.Serving.Load() && hm.Members.LockedOut() { // `cluster doctor` needs a user
			risks = append(risks, lockedOut)
		}
		for _, risk := range risks {
			if !slices.Contains(logged, risk) {
				hm.Log.Warn(risk)
			}
		}
		logged = risks
		if !clock.Sleep(ctx, riskInterval) {
			return nil
		}
	}
}

// volatileLocations reports the data and backup directories whose content will not last.
func volatileLocations(fsys vfs.FS, c config.Config) (risks []string) {
	check := func(key, dir string) {
		if !vfs.IsReal(fsys, dir) { // the mount table of the process does not describe it
			return
		}
		if why := datadir.Volatile(dir); why != "" {
			risks = append(risks, fmt.Sprintf("data will not last: %s is %s. "+
				"Back up or replicate what you need before you stop this node, then point %s at persistent storage", dir, why, key))
		}
	}
	for _, dir := range c.DataDirs {
		check("log.dirs", dir)
	}
	if c.ObjectStorage != nil && c.ObjectStorage.Store.Location.Dir != "" {
		check("object.storage.url", c.ObjectStorage.Store.Location.Dir)
	}
	return risks
}

// exposedCredentials reports how an unauthenticated party could obtain credentials. Stored users
// count even if this node has no SCRAM listener, because another node may have one.
func exposedCredentials(c config.Config, hasSCRAMUser bool) (risks []string) {
	storesCredentials := hasSCRAMUser
	for _, l := range c.BoundListeners() {
		if l.SASL == nil {
			continue
		}
		storesCredentials = storesCredentials || slices.ContainsFunc(l.SASL.Mechanisms, membership.IsSCRAM)
		onLoopback := l.Host == "localhost" || net.ParseIP(l.Host).IsLoopback()
		for _, mechanism := range l.SASL.Mechanisms {
			sendsSecret := mechanism == "PLAIN" || mechanism == "OAUTHBEARER"
			if sendsSecret && l.TLS == nil && !onLoopback {
				risks = append(risks, fmt.Sprintf("clients of listener %s send their %s credentials unencrypted: "+
					"use SASL_SSL, or a SCRAM mechanism", l.Name, mechanism))
			}
		}
	}
	// With an authorizer, only super users reach credentials, whatever the ACLs allow.
	authorizerProtects := c.Authorizer != nil && !slices.Contains(c.Authorizer.SuperUsers, authorizer.Anonymous)
	znodesProtected := c.ZooKeeperListen == "" || c.ZooKeeperSetACL || c.ZooKeeperRequireSASL || authorizerProtects
	if storesCredentials && !znodesProtected {
		risks = append(risks, "unauthenticated clients of the ZooKeeper port can read and replace SCRAM credentials: "+
			"set zookeeper.set.acl=true, or close the port with zookeeper.port=-1")
	}
	return risks
}
