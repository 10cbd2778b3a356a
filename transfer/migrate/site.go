package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/transfer/livedata"
)

// homeTopic names the one directory that a migration adds to each log directory. Kafka refuses to
// start if a directory there is not named like a partition, or if two have the same name. It loads
// this one as an empty log and ignores its subdirectories.
const homeTopic = livedata.HomeTopic

// kafkaDefaultDir is trusted only if it belongs to this user, because anyone can create it.
const kafkaDefaultDir = "/tmp/kafka-logs"

func ownsDefaultDir() bool { return platform.Owner(kafkaDefaultDir) == os.Geteuid() }

var homeName = livedata.HomeName

// Entries of a disk's work directory. The files exist only on the first disk.
const (
	importDir       = partitionsDir  // converted logs, until the first start
	exportDir       = "export"       // logs for Kafka, during a rollback
	coordinatorsDir = "coordinators" // what Prepare has read of the internal topics
	rehearsalDir    = "rehearsal"    // disposable copies
	retiredDir      = "retired"      // what rollbacks have replaced

	recordFile    = livedata.RecordFile
	overridesFile = "overrides.properties"
	offerFile     = "offer.json.gz"
	znodesFile    = "znodes.json.gz"
	finalCopyFile = "zookeeper.json.gz" // on a host without a broker
	stampFile     = "kafka.json"
	adoptionFile  = "adoption.json.gz"
	proposalFile  = "proposal.json.gz"
	stagedFile    = "export.json"
	rollbackFile  = "rollback.json.gz"
)

// Files that both Kafka and barnabas keep in their directories.
const (
	metaFile = "meta.properties"
	lockFile = ".lock"
)

// disk is one of Kafka's log.dirs, or ZooKeeper's dataDir on a host without a broker. A migration adds one directory
// to it, the home, which holds the node's data directory and the migration's work directory.
type disk struct {
	source, home string
	exists       bool // whether the home directory exists
}

// data returns a path in the node's data directory.
func (d disk) data(name ...string) string {
	return filepath.Join(d.home, livedata.DataDir, filepath.Join(name...))
}

// work returns a path in the migration's work directory.
func (d disk) work(name ...string) string {
	return filepath.Join(d.home, livedata.WorkDir, filepath.Join(name...))
}

// Site is a host's directories and the state of its migration.
//
// record is a copy of the stored one: load reads it, and enter writes it. Another process may change the file
// until lockMigration has succeeded. Most methods need a disk, which requireDirs verifies.
type Site struct {
	ZooKeeperOnly bool // configured by a zoo.cfg
	disks         []disk
	record        record
}

// Locate finds the directories of a server.properties or zoo.cfg, whose values get returns. It
// writes nothing.
func Locate(get func(key string) string) (*Site, error) {
	list := cmp.Or(get("log.dirs"), get("log.dir"))
	zooKeeperOnly := list == "" && get("datadir") != ""
	usesDefault := list == "" && get("zookeeper.connect") != ""
	if zooKeeperOnly {
		list = get("datadir")
	} else if usesDefault && ownsDefaultDir() {
		list = kafkaDefaultDir
	}
	var dirs []string
	for dir := range strings.SplitSeq(list, ",") {
		dir = strings.TrimSpace(dir)
		if dir != "" {
			dirs = append(dirs, filepath.Clean(dir))
		}
	}
	s, err := openSite(dirs)
	s.ZooKeeperOnly = zooKeeperOnly
	return s, err
}

// openSite finds the home in each directory, or chooses its name, and loads the record. It returns the Site
// even with an error.
func openSite(dirs []string) (*Site, error) {
	s := &Site{}
	for _, dir := range dirs {
		s.disks = append(s.disks, findHome(dir))
	}
	for i := range s.disks {
		d := &s.disks[i]
		if !d.exists {
			d.home = filepath.Join(d.source, s.unusedHomeName())
		}
		if i > 0 && exists(d.work(recordFile)) {
			return s, fmt.Errorf("%s was the first of log.dirs when the migration began: list it first", d.source)
		}
	}
	if len(dirs) == 0 || !s.disks[0].exists {
		return s, nil
	}
	return s, s.load()
}

// findHome returns a disk without a home if dir has none.
func findHome(dir string) disk {
	entries, _ := os.ReadDir(dir) // whoever uses the directory reports a failure
	for _, e := range entries {
		if homeName.MatchString(e.Name()) {
			return disk{source: dir, home: filepath.Join(dir, e.Name()), exists: true}
		}
	}
	return disk{source: dir}
}

// unusedHomeName returns the first name that no disk has, because Kafka rejects a partition on two disks.
func (s *Site) unusedHomeName() string {
	for n := 0; ; n++ {
		name := fmt.Sprintf("%s-%d", homeTopic, n)
		if !slices.Contains(s.homes(), name) {
			return name
		}
	}
}

func (s *Site) homes() (names []string) {
	for _, d := range s.disks {
		names = append(names, filepath.Base(d.home))
	}
	return names
}

func (s *Site) logDirs() (dirs []string) {
	for _, d := range s.dirs() {
		dirs = append(dirs, d.Source)
	}
	return dirs
}

// file returns a path in the first disk's work directory.
func (s *Site) file(name string) string { return s.disks[0].work(name) }

// onAllDisks returns the paths of entries in every work directory.
func (s *Site) onAllDisks(names ...string) (paths []string) {
	for _, name := range names {
		for _, d := range s.disks {
			paths = append(paths, d.work(name))
		}
	}
	return paths
}

// requireDirs verifies that every directory can be read.
func (s *Site) requireDirs() error {
	if len(s.disks) == 0 {
		return errors.New("the configuration has neither log.dirs nor dataDir: " +
			"pass a broker's server.properties with log.dirs set, or the zoo.cfg of a host that runs only ZooKeeper")
	}
	for _, d := range s.disks {
		_, err := os.ReadDir(d.source)
		// The record has been read from the first directory, so this is the right host and user.
		if err != nil && s.formed() {
			return fmt.Errorf("%w: mount its disk or correct its permissions. "+
				"If the disk has failed, remove the directory from log.dirs, and restart the node if it runs", err)
		}
		if err != nil {
			return fmt.Errorf("%w: run this on the host that the configuration belongs to, "+
				"as root or as the user that owns its files",
				err)
		}
	}
	return nil
}

// requireAdoptedDirs verifies that log.dirs is what it was at the adoption.
func (s *Site) requireAdoptedDirs() error {
	for _, d := range s.disks {
		if !d.exists {
			return fmt.Errorf("%s was not adopted from Kafka: "+
				"mount its disk, or move its replicas to the other directories and remove it from log.dirs",
				d.source)
		}
	}
	if len(s.disks) != s.record.Disks {
		return fmt.Errorf("log.dirs has %d directories, but %d were adopted: restore the setting",
			len(s.disks), s.record.Disks)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
