package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// backend is the system under test: this build, another barnabas or Apache Kafka. The zero value is this build,
// with disk faults that hooks in the broker simulate.
type backend struct {
	kafka      bool   // it is Apache Kafka
	zooKeeper  bool   // it is Kafka 1.1.1 with ZooKeeper, not 4.4
	fileSystem string // of real disks
	release    string // the version or the absolute path of another barnabas

	// A compared system runs its ordinary binary, and gets only the faults that all systems support.
	compared    bool
	besideKafka bool
}

// The faults that mean the same on all systems, and in addition on all builds of barnabas.
const (
	kafkaFaults = signals + ",power,roll"
	linkFaults  = "cut,deaf,mute,bridge,delay,lag-in,lag-out"
)

func (b *backend) setKafka(version string) error {
	if !slices.Contains([]string{"1.1.1", "4.4", "1", "true", "yes"}, version) {
		usageError("there is no Kafka version %q; choose from 1.1.1, 4.4", version)
	}
	b.kafka, b.zooKeeper = true, version == "1.1.1"
	return nil
}

// comparedSystems parses the -against flag.
func comparedSystems(list string) (own backend, others []backend) {
	kafkas := []string{"kafka-1.1.1", "kafka-4.4"}
	choices := slices.Clone(kafkas)
	if testtool.Download() == "" { // releases are built from the history
		for _, r := range releases.All() {
			choices = append(choices, r.Version)
		}
	}
	names := strings.Split(list, ",")
	isKafka := func(name string) bool { return slices.Contains(kafkas, name) }
	own = backend{compared: true, besideKafka: slices.ContainsFunc(names, isKafka)}
	for _, name := range names {
		other := own
		_, notExecutable := exec.LookPath(absolute(".", name))
		switch {
		case isKafka(name):
			other.kafka, other.zooKeeper = true, name == kafkas[0]
		case slices.Contains(choices, name):
			other.release = name
		case notExecutable == nil:
			other.release = absolute(".", name)
		default:
			usageError("there is no system %q; choose from %s, or give the path of a barnabas binary", name, strings.Join(choices, ", "))
		}
		others = append(others, other)
	}
	return own, others
}

// limitedByKafka reports whether the run may use only what Apache Kafka supports, because it tests Kafka or is
// compared with it.
func (b backend) limitedByKafka() bool { return b.kafka || b.besideKafka }

func (b backend) kafkaVersion() string {
	switch {
	case b.zooKeeper:
		return "1.1.1"
	case b.kafka:
		return "4.4"
	}
	return ""
}

// name is the system's name in sentences and headings.
func (b backend) name() string {
	switch {
	case b.kafka:
		return b.title()
	case filepath.IsAbs(b.release):
		return "barnabas (" + b.release + ")"
	}
	return strings.TrimSpace("barnabas " + b.release)
}

// title identifies the build of the system.
func (b backend) title() string {
	if b.kafka {
		return "Apache Kafka " + b.kafkaVersion()
	}
	return filepath.Base(cmp.Or(b.release, os.Getenv("BARNABAS_BIN"), version))
}

// binary returns the ordinary binary of a barnabas, or "" for Kafka.
func (b backend) binary(t testing.TB) string {
	switch {
	case b.kafka || filepath.IsAbs(b.release):
		return b.release
	case b.release == "":
		return harness.Binary(t, false)
	}
	binary, _ := harness.OfCommit(t, releases.Named(b.release).Commit)
	return binary
}

// supports returns an error unless the fault works on the backend.
func (b backend) supports(fault string) error {
	among := func(list string) bool { return slices.Contains(strings.Split(list, ","), fault) }
	switch k, known := kinds[fault]; {
	case !known:
		return fmt.Errorf("%s exists only in the simulator", fault)
	case k.Scope == plan.Application || fault == waitKind:
	case k.earlier && testtool.Download() != "":
		return fmt.Errorf("%s needs a clone of the repository, from which it builds an earlier version", fault)
	case b.limitedByKafka() && !among(kafkaFaults):
		return fmt.Errorf("%s is not supported with Apache Kafka. Supported: %s", fault, kafkaFaults)
	case b.compared && !among(kafkaFaults) && !among(linkFaults):
		return fmt.Errorf("%s is not supported with AGAINST. Supported: %s,%s", fault, kafkaFaults, linkFaults)
	case b.fileSystem == "" && k.realDisk:
		return fmt.Errorf("%s needs DISK=ext4 or DISK=xfs", fault)
	case b.fileSystem != "" && !among(realDiskFaults):
		return fmt.Errorf("%s is not supported on real disks. Supported: %s", fault, realDiskFaults)
	}
	return nil
}

// adoptedDefaults returns the settings of a cluster that was adopted from a release of Kafka, if any.
func (b backend) adoptedDefaults(release string) (map[string]string, error) {
	if release == "" {
		return nil, nil
	}
	source, err := kafkameta.ParseRelease(strings.TrimPrefix(release, "kafka-"))
	if err != nil {
		return nil, err
	}
	kept := source.Defaults()
	if b.kafka { // there it selects the stored format, and the run's idempotent producer needs the newest
		delete(kept, "log.message.format.version")
	}
	return kept, nil
}
