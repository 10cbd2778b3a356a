package zkdata

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// A snapshot is installed in two steps. Stage writes every new file to a subdirectory, which ZooKeeper
// ignores. Install only renames, so it needs almost no space, and can be repeated after a crash.
//
// Invariant: the server's directory never holds less than its old data or the snapshot. The snapshot comes
// first and currentEpoch last, and in between a member of an ensemble refuses to start.

const (
	versionDir    = "version-2"
	stagingDir    = "barnabas-rollback"
	acceptedEpoch = "acceptedEpoch"
	currentEpoch  = "currentEpoch"
)

var numberedFile = regexp.MustCompile(`^(?:log|snapshot)\.([0-9a-f]+)(?:\.gz|\.snappy)?$`)

// Server is the dataDir of a ZooKeeper server, followed by its dataLogDir if that differs. The directories
// may belong to another user, so no symbolic link in them is followed outside.
type Server []string

func (s Server) open(i int) (*os.Root, error) { return os.OpenRoot(filepath.Join(s[i], versionDir)) }

// Check verifies that this user can replace the files, without changing any.
func (s Server) Check() error {
	for _, dir := range s {
		dir = filepath.Join(dir, versionDir)
		_, err := os.ReadDir(dir)
		if err != nil {
			return fmt.Errorf("cannot use ZooKeeper's files: %w", err)
		}
		if owner := platform.Owner(dir); os.Geteuid() != 0 && owner != os.Geteuid() {
			return fmt.Errorf("%s belongs to user %d: run this as root", dir, owner)
		}
	}
	return nil
}

// Free returns the available bytes in dataDir, or -1 if that is unknown.
func (s Server) Free() int64 {
	total, free := platform.DiskUsage(s[0])
	if total <= 0 {
		return -1
	}
	return free
}

// asideDir names the subdirectory that gets the server's previous files.
func asideDir(zxid int64) string { return fmt.Sprintf("before-rollback-%x", zxid) }

func snapshotName(zxid int64) string { return fmt.Sprintf("snapshot.%x", zxid) }

// Stage durably prepares the installation of a snapshot.
func (s Server) Stage(snapshot *Snapshot) error {
	err := s.Unstage()
	for i := range s {
		if err == nil {
			err = s.in(i, func(d directory) error { return d.mkdir(stagingDir) })
		}
	}
	if err != nil {
		return err
	}
	return s.in(0, func(d directory) error {
		epoch := []byte(strconv.FormatInt(snapshot.Zxid>>32, 10))
		for name, data := range map[string][]byte{snapshotName(snapshot.Zxid): snapshot.Data, acceptedEpoch: epoch, currentEpoch: epoch} {
			err := d.write(filepath.Join(stagingDir, name), data)
			if err != nil {
				return err
			}
		}
		return d.sync(stagingDir)
	})
}

// Unstage deletes what Stage has written. It must not follow the beginning of Install.
func (s Server) Unstage() (err error) {
	for i := range s {
		err = errors.Join(err, s.in(i, func(d directory) error { return d.RemoveAll(stagingDir) }))
	}
	return err
}

// Install replaces the server's data by the staged snapshot with this zxid, unless it has done so before.
func (s Server) Install(zxid int64) error {
	// currentEpoch is the last file to leave the staging directory. While it is there, the installation is
	// incomplete, and each step below skips what a run before a crash has done.
	var isStaged bool
	err := s.in(0, func(d directory) (err error) {
		isStaged, err = d.has(filepath.Join(stagingDir, currentEpoch))
		if err != nil || !isStaged {
			return err
		}
		return d.moveIfPresent(filepath.Join(stagingDir, snapshotName(zxid)), snapshotName(zxid))
	})
	for i := range s {
		if err == nil && isStaged {
			err = s.in(i, func(d directory) error { return d.setAside(zxid) })
		}
	}
	if err != nil {
		return err
	}
	err = s.in(0, func(d directory) error {
		if !isStaged {
			return d.requireInstalled(zxid)
		}
		err := d.replaceEpoch(acceptedEpoch, zxid)
		if err != nil {
			return err
		}
		return d.replaceEpoch(currentEpoch, zxid)
	})
	if err != nil {
		return err
	}
	return s.Unstage()
}

// SetAsideIn returns the directory in which Install leaves the previous snapshots.
func (s Server) SetAsideIn(zxid int64) string { return filepath.Join(s[0], versionDir, asideDir(zxid)) }

// directory is a version-2 directory. New entries get its owner.
type directory struct {
	*os.Root
	info fs.FileInfo
}

// in makes the changes of fn to the entries of a directory durable.
func (s Server) in(i int, fn func(directory) error) error {
	root, err := s.open(i)
	if err != nil {
		return err
	}
	defer root.Close()
	d := directory{Root: root}
	d.info, err = root.Stat(".")
	if err == nil {
		err = fn(d)
	}
	if err == nil {
		err = d.sync(".")
	}
	if err != nil {
		return fmt.Errorf("in %s: %w", root.Name(), err)
	}
	return nil
}

func (d directory) has(name string) (bool, error) {
	_, err := d.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (d directory) sync(name string) error {
	f, err := d.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d directory) giveToOwner(name string) error {
	owner := platform.InodeOf(d.info)
	if owner.UID == os.Geteuid() {
		return nil
	}
	return d.Lchown(name, owner.UID, owner.GID)
}

func (d directory) mkdir(name string) error {
	err := d.Mkdir(name, 0o700)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return d.giveToOwner(name)
}

// write creates a file that only the owner can read, because znodes hold credentials.
func (d directory) write(name string, data []byte) error {
	f, err := d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, d.giveToOwner(name), f.Sync(), f.Close())
}

func (d directory) moveIfPresent(from, to string) error {
	err := d.Rename(from, to)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setAside moves the snapshots and transaction logs that precede zxid.
func (d directory) setAside(zxid int64) error {
	entries, err := fs.ReadDir(d.FS(), ".")
	if err == nil {
		err = d.mkdir(asideDir(zxid))
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		match := numberedFile.FindStringSubmatch(e.Name())
		if match == nil {
			continue
		}
		number, err := strconv.ParseInt(match[1], 16, 64)
		if err == nil && number < zxid {
			err = d.Rename(e.Name(), filepath.Join(asideDir(zxid), e.Name()))
		}
		if err != nil {
			return err
		}
	}
	return d.sync(asideDir(zxid))
}

// replaceEpoch keeps the old file under a second name. A standalone server has none.
func (d directory) replaceEpoch(name string, zxid int64) error {
	staged := filepath.Join(stagingDir, name)
	isStaged, err := d.has(staged)
	if err != nil || !isStaged {
		return err
	}
	err = d.Link(name, filepath.Join(asideDir(zxid), name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(d.sync(asideDir(zxid)), d.Rename(staged, name), d.sync("."))
}

// requireInstalled keeps a server from starting with its old data if the staged files were lost.
func (d directory) requireInstalled(zxid int64) error {
	installed, err := d.has(asideDir(zxid))
	if err == nil && !installed {
		err = fmt.Errorf("%s is missing: copy %s from another server's %s into it, with files %s and %s that hold %d",
			stagingDir, snapshotName(zxid), versionDir, acceptedEpoch, currentEpoch, zxid>>32)
	}
	return err
}
