package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Host is one Kafka broker, or one ZooKeeper server on a machine without a broker.
//
// Its exported methods are the operations. Most of them run on a type that has copies of only the fields that it
// needs, under the same names, and that shares the Site:
//   - checker (check.go) reports on a migration, and importer (adopt.go) imports the logs. Both use what planner
//     (source.go) derives from the znodes of znodeReader (zookeeper_read.go).
//   - rollback (rollback.go) exports the logs, and swapper (rollback_swap.go) puts them in place. managedRollback
//     (rollback_managed.go) plans the job of the agent that runs these steps.
//   - finisher (finish.go) deletes the files that are no longer needed.
//   - nodeStartup (dropin.go) describes how the node is started.
//
// The switch, the rehearsal and the verification combine several of these, and use the Host itself.
type Host struct {
	*Site
	Options
	Version string // of this barnabas binary
	File    string // server.properties or zoo.cfg
	// Properties holds the content of File, with variables and overrides, by lower-case key.
	Properties map[string]string
	Origin     Origin
	// Config is Properties as barnabas reads them, unless there is a ConfigError.
	Config      config.Config
	ConfigError error
	// AdoptedConfig reads the configuration again, as the adopted node will.
	AdoptedConfig func() (config.Config, error)
	// ZooKeeper reaches the ensemble of zookeeper.connect.
	ZooKeeper zkclient.Servers
	// ZooKeeperWithoutSASL means that those connections are known not to use SASL.
	ZooKeeperWithoutSASL bool
	// Progress and Waiting report on long operations. Neither may be nil.
	Progress func(step string, done, total int64)
	Waiting  func(reason string)

	// frozen means that this process runs a step for the agent of a switch, which has frozen Kafka and stopped
	// ZooKeeper, and holds their ports.
	frozen bool
	// underAgent means that this process runs a step for the agent of a rollback, whose interlock may be set.
	underAgent bool
}

// Options are the operator's choices. Prepare and Adopt remember those of the first group.
type Options struct {
	Secret    string
	Release   kafkameta.Release
	Chroot    string
	ZooConfig string                 // zoo.cfg of the ZooKeeper server on a broker's host
	Nodes     map[id.BrokerID]string // the brokers' cluster ports
	Overrides map[string]string
	// ExcludedTopics and CorruptSegments replace the remembered lists unless they are nil.
	ExcludedTopics, CorruptSegments []string
	// LinkOldSegments links sealed segments in message formats 0 and 1 even if copies would fit.
	LinkOldSegments bool
	// AcceptTLSLockout turns the blockers about client certificates into warnings.
	AcceptTLSLockout bool

	ZooKeeperFiles []string
	Without        []id.BrokerID // permanently lost brokers, sorted
	AcceptDataLoss bool
	OverwriteKafka bool // roll back although Kafka has run since the adoption
	// InChroot has, by name, the side of the chroot on which a rollback puts new top-level znodes.
	InChroot map[string]bool
	// AcceptedLosses has the topics and znodes of which a rollback may give Kafka less than barnabas had.
	AcceptedLosses []string
	// ConfigOverrides changes the dynamic settings that a rollback gives to Kafka.
	ConfigOverrides kafkameta.Overrides
	// BytesPerSecond limits the reads of a rollback's export, unless it is 0.
	BytesPerSecond int64
	Unit           string // name of the node's systemd unit; empty if it has none
}

// dirs pairs Kafka's log directories with the directories of their imports.
func (s *Site) dirs() []kafkalog.Dir { return s.dirsOf(s.record.plan) }

func (s *Site) dirsOf(p plan) (dirs []kafkalog.Dir) {
	if s.ZooKeeperOnly {
		return nil
	}
	for _, d := range s.disks {
		dirs = append(dirs, kafkalog.Dir{
			Source:  d.source,
			Target:  d.work(importDir),
			Corrupt: p.CorruptSegments,
			LinkOld: p.LinksOldSegments,
		})
	}
	return dirs
}

// readProperties treats a missing file as empty.
func readProperties(file string) (map[string]string, error) {
	return readPropertiesBy(file, func(key string) string { return key })
}

// readSettings is readProperties with the keys as a node reads them.
func readSettings(file string) (map[string]string, error) {
	return readPropertiesBy(file, config.NormalizeKey)
}

func readPropertiesBy(file string, keyOf func(string) string) (map[string]string, error) {
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	list, err := javaconf.Properties(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	values := map[string]string{}
	for _, p := range list {
		values[keyOf(p.Key)] = strings.TrimSpace(p.Value)
	}
	return values, nil
}
