package migrate

import (
	"maps"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

func TestCheckBlocksIfTheNodeWouldAdmitMoreThanZooKeeper(t *testing.T) {
	const (
		byACL         = "/config/users/owner"
		byCertificate = "only clients with a certificate"
		secure        = "secureClientPort=2181\n"
		loopback      = "clientPort=2181\nclientPortAddress=127.0.0.1"
		authorizer    = "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer "
		brokerTLS     = "zookeeper.ssl.client.enable=true "
		brokerKey     = "zookeeper.ssl.keystore.location=keys "
	)
	for name, c := range map[string]struct {
		hasACL, hasNoServer             bool
		zooCfg, options, file, override string // without a zooCfg, ZooKeeper's process is unknown
		blocker                         string
	}{
		"nothing to lose":          {},
		"ACL":                      {hasACL: true, blocker: byACL},
		"Kafka's own set.acl":      {hasACL: true, file: "zookeeper.set.acl=false", blocker: byACL},
		"protected":                {hasACL: true, file: "zookeeper.set.acl=true"},
		"accepted":                 {hasACL: true, override: "zookeeper.set.acl=false"},
		"closed port":              {hasACL: true, override: "zookeeper.port=-1"},
		"host without ZooKeeper":   {hasACL: true, hasNoServer: true},
		"port on such a host":      {hasACL: true, hasNoServer: true, override: "zookeeper.port=2181", blocker: byACL},
		"SASL":                     {hasACL: true, zooCfg: "zookeeper.sasl.required=true"},
		"ACLs were skipped":        {hasACL: true, zooCfg: "zookeeper.skipacl=yes"},
		"ACLs will be skipped":     {hasACL: true, override: "zookeeper.skipacl=yes"},
		"authorizer":               {hasACL: true, file: authorizer},
		"open authorizer":          {hasACL: true, file: authorizer + "allow.everyone.if.no.acl.found=true", blocker: byACL},
		"anonymous super user":     {hasACL: true, file: authorizer + "super.users=User:ANONYMOUS", blocker: byACL},
		"mutual TLS":               {zooCfg: secure, blocker: byCertificate},
		"mutual TLS and set.acl":   {zooCfg: secure, file: authorizer + "zookeeper.set.acl=true", blocker: byCertificate},
		"mutual TLS is given up":   {zooCfg: secure, override: "zookeeper.set.acl=true"},
		"optional certificates":    {zooCfg: secure + "ssl.clientAuth=want", file: brokerTLS + brokerKey},
		"no certificates":          {zooCfg: secure, options: "-Dzookeeper.ssl.clientAuth=NONE"},
		"the broker's certificate": {file: brokerTLS + brokerKey, blocker: byCertificate},
		"the broker has none":      {file: brokerTLS},
		"the broker uses no TLS":   {file: brokerKey},
		"loopback":                 {zooCfg: loopback},
		"port without the host":    {zooCfg: loopback, override: "zookeeper.port=2182", blocker: "only on 127.0.0.1"},
		"secure port on loopback": {zooCfg: secure + "secureClientPortAddress=localhost",
			override: "zookeeper.port=2182 zookeeper.set.acl=true", blocker: "only on localhost"},
		"port with a host":    {zooCfg: loopback, override: "zookeeper.port=2182 zookeeper.listener=:2182"},
		"port on loopback":    {zooCfg: loopback, file: "listeners=PLAINTEXT://127.0.0.1:9092", override: "zookeeper.port=2182"},
		"port of all clients": {zooCfg: "clientPort=2181", override: "zookeeper.port=2182"},
	} {
		t.Run(name, func(t *testing.T) {
			origin, in := hostRunning(t, "kafka.Kafka server.properties")
			h := hostWith(t, c.file+" "+c.override)
			h.Origin = origin.Origin
			in.plan.Overrides = settingsOf(c.override)
			if c.hasNoServer {
				clear(in.plan.Derived)
			}
			tree := &zkclient.Tree{Nodes: map[string]zkclient.Node{"/": {}, "/brokers/topics": {}}}
			if c.hasACL {
				tree.Nodes[byACL] = zkclient.Node{ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "ip", ID: "192.0.2.1"}}}
			}
			var err error
			in.cluster, err = kafkameta.Parse(tree, "")
			noError(t, err)
			if c.zooCfg != "" {
				in.plan.ZooKeeperPort = h.newPlanner().readZooKeeperPort(in, zooKeeperPort{JVM: zooKeeperWith(t, c.zooCfg, "", c.options)})
				maps.Copy(in.plan.Derived, in.plan.ZooKeeperPort.Settings)
			}
			h.newPlanner().blockExposure(in)
			expectFindings(t, blockersOf(in.findings), c.blocker)
		})
	}
}

func TestCheckBlocksAZooKeeperHostThatLacksTheAuthorizer(t *testing.T) {
	for name, c := range map[string]struct {
		isBroker, hasNoACLs bool
		file, override      string
		blocker             string
	}{
		"no authorizer":         {blocker: "this node has no authorizer"},
		"the brokers' settings": {file: "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer"},
		"leftover ACLs":         {override: "authorizer.class.name="},
		"no ACLs":               {hasNoACLs: true},
		"a broker's own choice": {isBroker: true},
	} {
		t.Run(name, func(t *testing.T) {
			_, in := hostRunning(t, "kafka.Kafka server.properties")
			h := hostWith(t, c.file+" "+c.override)
			h.ZooKeeperOnly = !c.isBroker
			in.plan.Overrides = settingsOf(c.override)
			tree := &zkclient.Tree{Nodes: map[string]zkclient.Node{"/": {}, "/brokers/topics": {}}}
			if !c.hasNoACLs {
				tree.Nodes["/kafka-acl"] = zkclient.Node{}
			}
			var err error
			in.cluster, err = kafkameta.Parse(tree, "")
			noError(t, err)
			h.newPlanner().blockExposure(in)
			expectFindings(t, blockersOf(in.findings), c.blocker)
		})
	}
}

func TestZooKeeperHostKeepsTheClientAddressOfItsServerEntry(t *testing.T) {
	for settings, want := range map[string]string{"": "127.0.0.21", "zookeeper.listener=:2181": ""} {
		h := hostWith(t, "zookeeper.port=2181 "+settings)
		dir := h.disks[0].source
		h.File, h.Origin.Sighting.JVM = filepath.Join(dir, "zoo.cfg"), takeover.JVM{Dir: dir}
		putFile(t, "1\n", dir, "myid")
		putFile(t, "dataDir=.\ndynamicConfigFile=members", h.File)
		putFile(t, "server.1=zk1:2888:3888;127.0.0.21:2181", dir, "members")
		in := &inspection{plan: plan{Derived: map[string]string{}}}
		noError(t, h.newPlanner().planController(t.Context(), in, &zkclient.Tree{}))
		expectEqual(t, in.plan.Derived["listeners"], "PLAINTEXT://"+want+":9092") // the ZooKeeper port has its host
	}
}
