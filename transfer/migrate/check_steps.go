package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
)

// This file lists the commands that remain to be run on each host, with which the report of Check ends.
//
// They are either `migrate switch`, which stops and starts the servers itself, or the manual steps. The plan's
// LeftZnodes are those of applications that stay in ZooKeeper, and SharedEnsemble means that ZooKeeper keeps running.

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
	for _, addr := range ch.ZooKeeper.Addrs {
		host, _ := splitAddress(addr)
		ensemble = append(ensemble, host)
		hasBroker := slices.ContainsFunc(brokerHosts, func(b string) bool { return sameHost(ctx, host, b) })
		isReplaced := len(p.LeftZnodes) == 0
		if isReplaced && !hasBroker && !isThisMachine(ctx, host, p.Hosts[p.Node]) {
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
	runOn := func(hosts []string, file, subcommand string, flags []string, when string) {
		add(hosts, shell.Barnabas(subcommand).With("--config", file).Flag(flags...).String()+when)
	}
	run := func(subcommand string, flags []string, when string) {
		runOn(brokers, brokerFile, subcommand, flags, when)
		runOn(separate, zooFile, subcommand, flags, when)
	}
	if ch.record.Phase != adopted {
		var flags []string
		canAuthenticate := ch.record.Secret != "" || ch.Config.Secret != "" || ch.Config.Certificate != ""
		if !canAuthenticate && len(brokers)+len(separate) > 1 {
			flags = append(flags, "--secret-file", "secret")
			add([]string{"one host"}, "openssl rand -hex 16 > secret, and copy the file to the others")
		}
		if ch.LinkOldSegments {
			flags = append(flags, "--link-old-segments")
		}
		if p.AcceptsTLSLockout {
			flags = append(flags, acceptLockoutFlag)
		}
		if len(p.LeftZnodes) > 0 {
			flags = append(flags, leaveFlag, strings.Join(p.LeftZnodes, ","))
			for _, key := range []string{"zookeeper.port", zooKeeperListenerKey} {
				if value, isSet := p.Overrides[key]; isSet {
					flags = append(flags, "--override", key+"="+value)
				}
			}
		}
		run("migrate prepare", slices.Concat(flags, repeatFlag("--without", p.Without), repeatFlag("--exclude-topic", p.ExcludedTopics)), "")
		if canSwitch {
			run("migrate switch", nil, ", on all hosts at the same time")
			run("migrate finish", nil, ", once you no longer need a rollback")
			return steps
		}
		run("migrate rehearse", []string{"--peers"}, ", at the same time")
		add(brokers, "stop Kafka")
	}
	if !p.SharedEnsemble {
		add(ensemble, "stop ZooKeeper")
	}
	start := func(hosts []string, file string) {
		if ch.record.Phase != adopted {
			runOn(hosts, file, "migrate adopt", repeatFlag("--without", p.Without), ", at the same time")
		}
		runOn(hosts, file, "server", nil, "")
	}
	start(separate, zooFile) // the brokers read the znodes from these nodes
	start(brokers, brokerFile)
	runOn(brokers, brokerFile, "migrate verify", nil, "")
	run("migrate finish", nil, ", once you no longer need a rollback")
	return steps
}

// repeatFlag returns the arguments that give a flag once for each value.
func repeatFlag[T any](flag string, values []T) (arguments []string) {
	for _, value := range values {
		arguments = append(arguments, flag, fmt.Sprint(value))
	}
	return arguments
}
