package datadir

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition"
)

// OpenDisks opens the log.dirs after the first, which holds the node's own state and is already
// open. Each has its own identity, whose Home names the first. An unusable directory is marked lost
// for this run, with its replicas. One that is locked or belongs to another node is an error.
func (d *Dir) OpenDisks(dirs []string, adopt bool, mountPoint func(string) string) ([]partition.Dir, error) {
	out := []partition.Dir{{Path: d.PartitionsDir()}}
	var mounts []string
	for _, path := range dirs {
		more, err := d.openDisk(path, adopt, mountPoint)
		if errors.Is(err, vfs.ErrLocked) || errors.Is(err, errNotOurs) {
			return nil, err
		}
		out = append(out, partition.Dir{Path: filepath.Join(path, "partitions"), Lost: err})
		if err == nil {
			d.more = append(d.more, more)
			mounts = append(mounts, mountPoint(path))
		} else if before := d.mountOf(path); before != "" {
			mounts = append(mounts, before)
		}
	}
	slices.Sort(mounts)
	if now := strings.Join(slices.Compact(mounts), ","); now != d.Mounts {
		d.Mounts = now
		return out, d.save()
	}
	return out, nil
}

var errNotOurs = errors.New("correct log.dirs")

// openDisk opens a secondary log directory. It fails if the disk is no longer mounted, so that the
// bare mount point is not mistaken for an empty disk.
func (d *Dir) openDisk(path string, adopt bool, mountPoint func(string) string) (*Dir, error) {
	if _, err := d.FS.Stat(path); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	if before := d.mountOf(path); len(mountPoint(path)) < len(before) {
		return nil, fmt.Errorf("nothing is mounted at %s: mount the disk and restart this node, or remove the directory from log.dirs", before)
	}
	more, err := Open(d.FS, path, Identity{Home: d.Directory})
	if err != nil {
		return nil, err
	}
	switch unused, e := more.IsBlank(); {
	case e != nil:
		err = e
	case more.Home == d.Directory:
		return more, nil
	case more.Home == "" && !unused && more.Identity.ClusterID == "":
		err = fmt.Errorf("data directory %s has the metadata log of a node that belongs to no cluster, probably from a start with only this directory: use `barnabas data set-aside` to move its contents aside, or %w", path, errNotOurs)
	case more.Home == "" && !unused:
		err = fmt.Errorf("data directory %s has the metadata log of a node, and is not the first in log.dirs: %w", path, errNotOurs)
	case more.Home != "" && !adopt:
		err = fmt.Errorf("data directory %s belongs to the node whose first directory has the id %s: %w, or start with --replace if that one is lost", path, more.Home, errNotOurs)
	default:
		more.Home = d.Directory
		if err = more.save(); err == nil {
			return more, nil
		}
	}
	return nil, errors.Join(err, more.Close())
}

// mountOf returns the mount point that held path in the last run, or "" if unknown.
func (d *Dir) mountOf(path string) (found string) {
	for m := range strings.SplitSeq(d.Mounts, ",") {
		if len(m) > len(found) && within(path, m) {
			found = m
		}
	}
	return found
}
