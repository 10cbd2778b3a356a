package migrate

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file reports what the operator has changed since the switch, as far as it affects a rollback: the
// configuration file, the log directories and the brokers.

// warnOfChangedKeys names every key, because only Kafka knows which values it accepts.
func (rb *rollback) warnOfChangedKeys(adopted *adoptionOffer, findings *Findings) {
	before, now := adopted.File, rb.Origin.FileValues
	if before == nil {
		before, now = adopted.Properties, rb.Properties
	}
	changes := changedKeys(before, now)
	if len(changes) > 0 {
		findings.warn("Kafka first reads the file after barnabas has been given up, so undo each change that it may not accept",
			"Kafka has never started with these keys of %s, which have changed since the switch: %s",
			rb.File, strings.Join(changes, ", "))
	}
}

// changedKeys describes each difference, with the earlier value unless that may be a secret.
func changedKeys(before, now map[string]string) (changes []string) {
	shown := hideSecrets(before)
	all := maps.Clone(shown)
	maps.Copy(all, now)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		was := strings.TrimSpace(shown[key])
		if was == hiddenValue {
			was = "another value"
		}
		switch {
		case !hasKey(before, key):
			changes = append(changes, key+" (added)")
		case !hasKey(now, key):
			changes = append(changes, fmt.Sprintf("%s (removed; had %s)", key, was))
		case strings.TrimSpace(before[key]) != strings.TrimSpace(now[key]):
			changes = append(changes, fmt.Sprintf("%s (had %s)", key, was))
		}
	}
	return changes
}

// requireReturnableDirs verifies that a rollback can give every log directory to Kafka. Until the rollback has
// committed, adopted ones may have left log.dirs; checkMissingLogs then reports what was left behind.
func (rb *rollback) requireReturnableDirs() error {
	if rb.record.Phase != started || rb.rollingBack() {
		return rb.requireAdoptedDirs()
	}
	for _, d := range rb.disks {
		if !d.exists {
			if err := rb.completeLogsOfAddedDisk(d); err != nil {
				return fmt.Errorf("%s was not adopted from Kafka, and its logs cannot be completed: %w", d.source, err)
			}
			return fmt.Errorf("%s was not adopted from Kafka: mount its disk. "+
				"If it has been added or replaced since the switch, stop the node and repeat this command, which completes its logs. Then "+
				"move the directories in %s to %s, remove it from log.dirs, and start the node unless the cluster is down. "+
				"If they do not fit, %s",
				d.source, filepath.Join(d.source, partitionsDir), rb.disks[0].data(partitionsDir),
				leaveOutRemedy(fmt.Sprint(rb.record.Node)))
		}
	}
	return nil
}

// leaveOutRemedy is for a broker that cannot take part in a rollback.
func leaveOutRemedy(broker string) string {
	return fmt.Sprintf("stop node %s, and pass %s to the dry run and the rollback on the other hosts", broker, shell.Option("--without", broker))
}

// warnOfReplacedBrokers cannot block: a replacement takes part if only its data directory was set aside, and only
// its own host shows that.
func (rb *rollback) warnOfReplacedBrokers(view *state.View, port *rollbackPort, findings *Findings) {
	var first decision[struct{ Members []raftmeta.Member }]
	err := readPacked(rb.file(adoptionFile), &first)
	if err != nil {
		findings.warn("run the dry run on every host", "it is unknown whether a broker has been replaced (%v)", err)
		return
	}
	for _, b := range state.WithBrokerRole(view.RegisteredBrokers()) {
		isOriginal := slices.ContainsFunc(first.Value.Members, func(m raftmeta.Member) bool { return m.ID == b.Directory })
		isAwaited := port.Peers[b.ID] != "" && b.ID != rb.record.Node
		if isAwaited && !isOriginal {
			findings.warn("unless the dry run passes on its host, "+leaveOutRemedy(fmt.Sprint(b.ID)),
				"broker %d has been replaced since the switch, and the rollback will wait for it", b.ID)
		}
	}
}

// absentBrokers returns the adopted brokers that take no part, because they were removed or are in --without. They
// return to Kafka without logs.
func (rb *rollback) absentBrokers(present map[id.BrokerID]string) []id.BrokerID {
	adopted := slices.Sorted(maps.Keys(rb.record.Peers))
	return slices.DeleteFunc(adopted, func(b id.BrokerID) bool { return present[b] != "" })
}

// removedServers returns the adopted brokers that have been removed, and had taken over a ZooKeeper server.
func (rb *rollback) removedServers(view *state.View) (removed []id.BrokerID) {
	for _, adopted := range slices.Sorted(maps.Keys(rb.record.Peers)) {
		b, known := view.Broker(adopted)
		if known && b.Liveness == state.Unregistered && b.ZooKeeper.Port > 0 {
			removed = append(removed, adopted)
		}
	}
	return removed
}

// checkEnsemble reports if a managed rollback would wait for ZooKeeper servers on the hosts of absent brokers.
// zookeeper.connect may list only a part of the ensemble, so the loss of a majority is only a warning.
func (rb *rollback) checkEnsemble(ctx context.Context, present map[id.BrokerID]string, findings *Findings) {
	absent := rb.absentBrokers(present)
	var lost []string
	for _, addr := range rb.ZooKeeper.Addrs {
		host, _ := splitAddress(addr)
		isThere := func(b id.BrokerID) bool { return sameHost(ctx, host, rb.record.Hosts[b]) }
		if slices.ContainsFunc(absent, isThere) && !slices.ContainsFunc(slices.Collect(maps.Keys(present)), isThere) {
			lost = append(lost, addr)
		}
	}
	majorityRemains := 2*len(lost) < len(rb.ZooKeeper.Addrs)
	if len(lost) == 0 || majorityRemains {
		return
	}
	report := findings.warn
	if len(lost) == len(rb.ZooKeeper.Addrs) {
		report = findings.block
	}
	report("roll back manually, for which you start those servers with their old files. "+
		"If the files are lost, copy the topics to a new Kafka cluster",
		"ZooKeeper needs its servers at %s, whose hosts take no part in the rollback", strings.Join(lost, ", "))
}
