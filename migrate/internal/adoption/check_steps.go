package adoption

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// This file lists the commands that remain to be run on each host, with which the report of Check ends.

// remainingSteps assumes that the other hosts are as far as this one.
func (ch *checker) remainingSteps(ctx context.Context, p plan, canSwitch bool) (steps []Step) {
	var (
		brokers     []string // each as "host (broker N)"
		brokerHosts []string
		ensemble    []string // the hosts of all ZooKeeper servers
		separate    []string // those of them without a broker
	)
	for _, b := range slices.Sorted(maps.Keys(p.Peers)) {
		brokers = append(brokers, fmt.Sprintf("%s (broker %d)", p.Hosts[b], b))
		brokerHosts = append(brokerHosts, p.Hosts[b])
	}
	for _, addr := range ch.ensemble {
		host, _ := splitAddress(addr)
		ensemble = append(ensemble, host)
		hasBroker := slices.ContainsFunc(brokerHosts, func(b string) bool { return sameHost(ctx, host, b) })
		if !hasBroker && !isThisMachine(ctx, host, p.Hosts[p.Node]) {
			separate = append(separate, host)
		}
	}
	brokerFile := ch.File
	zooFile := "zoo.cfg"
	if ch.ZooKeeperOnly {
		brokerFile = "server.properties"
		zooFile = ch.File
		ensemble = []string{"all ZooKeeper hosts"}
		separate = []string{"this host"}
	}
	add := func(hosts []string, action string) {
		if len(hosts) > 0 && len(brokers) > 0 {
			steps = append(steps, Step{hosts, action})
		}
	}
	run := func(subcommand, flags string) {
		add(brokers, "barnabas "+subcommand+" --config "+brokerFile+flags)
		add(separate, "barnabas "+subcommand+" --config "+zooFile+flags)
	}
	if ch.record.Phase != adopted {
		secret := ""
		canAuthenticate := ch.record.Secret != "" || ch.Config.Secret != "" || ch.Config.Certificate != ""
		if !canAuthenticate && len(brokers)+len(separate) > 1 {
			secret = " --secret-file secret"
			add([]string{"one host"}, "openssl rand -hex 16 > secret, and copy the file to the others")
		}
		link := ""
		if ch.LinkOldSegments {
			link = " --link-old-segments"
		}
		run("migrate prepare", secret+link+withoutFlags(p.Without)+excludeFlags(p.ExcludedTopics))
		if canSwitch {
			run("migrate switch", ", on all hosts at the same time")
			run("migrate finish", ", once you no longer need a rollback")
			return steps
		}
		run("migrate rehearse", " --peers, at the same time")
		add(brokers, "stop Kafka")
	}
	if !p.SharedEnsemble {
		add(ensemble, "stop ZooKeeper")
	}
	start := func(hosts []string, file string) {
		if ch.record.Phase != adopted {
			add(hosts, "barnabas migrate adopt --config "+file+withoutFlags(p.Without)+", at the same time")
		}
		add(hosts, "barnabas server --config "+file)
	}
	start(separate, zooFile) // the brokers read the znodes from these nodes
	start(brokers, brokerFile)
	add(brokers, "barnabas migrate verify --config "+brokerFile)
	run("migrate finish", ", once you no longer need a rollback")
	return steps
}

func excludeFlags(topics []string) (flags string) {
	for _, topic := range topics {
		flags += " --exclude-topic " + topic
	}
	return flags
}

func withoutFlags(brokers []id.BrokerID) (flags string) {
	for _, b := range brokers {
		flags += fmt.Sprint(" --without ", b)
	}
	return flags
}
