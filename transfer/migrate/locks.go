package migrate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// There are three locks, each on a file:
//   - The migration's, in the first work directory, excludes other migrate commands (lockMigration).
//   - The node's, in the first data directory, is held by a running node (lockNode).
//   - Kafka's, in each log directory, is held by a running Kafka (lockKafka). An adopted node takes the first.

var (
	errNodeRunning    = errors.New("barnabas is running on this host: stop it first")
	errCommandRunning = errors.New("another migrate command is running on this host: wait until it ends")
	errKafkaRunning   = errors.New("Kafka is running")
)

// locks are held until release, or until the process ends.
type locks []io.Closer

func (l *locks) release() {
	for _, lock := range *l {
		_ = lock.Close() // nothing was written
	}
	*l = nil
}

// lockMigration switches to the owner of the source's files, excludes other migrate commands and
// reloads the record.
func (s *Site) lockMigration(l *locks) error {
	if err := s.becomeOwner(); err != nil {
		return err
	}
	for _, d := range s.disks {
		// A home that is created after the adoption would make a new or unmounted disk look adopted.
		if !d.exists && (s.formed() || s.rollingBack()) {
			continue
		}
		// The work directory holds the secret and a copy of all znodes.
		if err := errors.Join(vfs.EnsureDir(vfs.OS(), d.work()), os.Chmod(d.work(), 0o700)); err != nil {
			return err
		}
	}
	if err := l.take(s.file(lockFile), errCommandRunning); err != nil {
		return err
	}
	return s.load()
}

// lockNode keeps barnabas from starting.
func (s *Site) lockNode(l *locks) error {
	if err := vfs.EnsureDir(vfs.OS(), s.disks[0].data()); err != nil {
		return err
	}
	return l.take(s.disks[0].data(lockFile), errNodeRunning)
}

func (l *locks) take(file string, busy error) error {
	lock, err := vfs.OS().Lock(file)
	if errors.Is(err, vfs.ErrLocked) {
		return busy
	} else if err == nil {
		*l = append(*l, lock)
	}
	return err
}

// lockKafka keeps Kafka from starting, by taking the lock that it takes on each log directory.
func (s *Site) lockKafka(l *locks) error {
	for _, d := range s.dirs() {
		if err := l.takeKafka(d.Source); err != nil {
			return err
		}
	}
	return nil
}

func (l *locks) takeKafka(dir string) error {
	file := filepath.Join(dir, lockFile)
	created := !exists(file) // Kafka 3 deletes it when it stops
	f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	createdByRoot := created && os.Geteuid() == 0
	if owner, ok := ownerOf(dir); ok && createdByRoot { // Kafka could not open it otherwise
		err = f.Chown(owner.UID, owner.GID)
	}
	if err == nil {
		err = platform.LockRecord(f)
	}
	if errors.Is(err, platform.ErrLocked) {
		f.Close()
		return fmt.Errorf("%w and holds %s: stop it, and wait until its process has exited", errKafkaRunning, file)
	}
	*l = append(*l, f)
	return err
}

// ownerOf identifies the user that runs Kafka or ZooKeeper. The directory itself may be a mount
// point that belongs to root. Checkpoints come first because Kafka keeps replacing them, whereas
// another user may have written meta.properties.
func ownerOf(dir string) (platform.Inode, bool) {
	for _, name := range []string{highWatermarkFile, recoveryPointFile, "version-2", metaFile, lockFile, "."} {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return platform.InodeOf(info), true
		}
	}
	return platform.Inode{}, false
}

// becomeOwner ensures that Kafka's user owns every file that this process creates.
func (s *Site) becomeOwner() error {
	owner, ok := ownerOf(s.disks[0].source)
	if !ok || owner.UID == os.Geteuid() {
		return nil
	}
	if os.Geteuid() != 0 {
		return fmt.Errorf("the files in %s belong to user %d: run this as that user, or as root",
			s.disks[0].source, owner.UID)
	}
	for _, d := range s.disks {
		if !d.exists {
			continue
		}
		if err := d.chown(owner); err != nil {
			return err
		}
	}
	return platform.SwitchUser(owner.UID, owner.GID)
}

// chown hands over the files of a node that was run as root.
func (d disk) chown(owner platform.Inode) error {
	root, err := os.OpenRoot(d.source)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), filepath.Base(d.home), func(path string, _ fs.DirEntry, err error) error {
		if filepath.Join(d.source, path) == d.work(importDir) { // it is large, and only its owner writes there
			return fs.SkipDir
		}
		var info fs.FileInfo
		if err == nil {
			info, err = root.Lstat(path)
		}
		if err == nil && platform.InodeOf(info).UID == 0 {
			err = root.Lchown(path, owner.UID, owner.GID)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node may be running
			return nil
		}
		return err
	})
}
