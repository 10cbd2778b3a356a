package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition"
)

// OpenDisks opens the log.dirs after the first, which holds the node's own state and is already
// open. Each has its own identity, whose Home names the first. An unusable directory is marked lost
// for this run, with its replicas. One that is locked or belongs to another node is an error.
//
// A directory in which an operation exceeds diskStallTimeout continues to open in the background. It is not
// marked lost, and the caller must keep it out of use as HungDisks describes.
//
// With adopt (--replace), this node takes over the directories whose Home names another one.
func (d *Dir) OpenDisks(dirs []string, adopt bool, mountPoint func(string) string, diskStallTimeout time.Duration) ([]partition.Dir, error) {
	for _, path := range dirs {
		d.disks = append(d.disks, d.beginOpening(path, adopt, mountPoint))
	}
	for _, disk := range d.disks {
		disk.awaitUnlessHung(vfs.TrackerOf(d.FS), diskStallTimeout)
	}
	out := []partition.Dir{{Path: d.PartitionsDir()}}
	var mounts []string
	for _, disk := range d.disks {
		dir, mount := partition.Dir{Path: disk.PartitionsDir()}, d.mountOf(disk.Path)
		if !disk.hung {
			dir.Lost, mount = disk.err, cmp.Or(disk.mount, mount)
		}
		if errors.Is(dir.Lost, vfs.ErrLocked) || errors.Is(dir.Lost, errNotOurs) {
			return nil, dir.Lost
		}
		if out = append(out, dir); mount != "" {
			mounts = append(mounts, mount)
		}
	}
	slices.Sort(mounts)
	if now := strings.Join(slices.Compact(mounts), ","); now != d.Mounts {
		d.Mounts = now
		return out, d.save()
	}
	return out, nil
}

// errNotOurs marks a directory that is not this node's. Its text is the remedy, which ends or continues a
// message.
var errNotOurs = errors.New("correct log.dirs")

// openDisk opens a secondary log directory. It fails if the disk is no longer mounted, so that the
// bare mount point is not mistaken for an empty disk. before is its mount point in the last run.
func (d *Dir) openDisk(path, before string, adopt bool, mountPoint func(string) string) (*Dir, error) {
	if _, err := d.FS.Stat(path); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	// Both mount points contain path, so a shorter one belongs to an outer file system.
	if len(mountPoint(path)) < len(before) {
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
		err = fmt.Errorf("data directory %s has the metadata log of a node that belongs to no cluster, probably from a start with only this directory: "+
			"use `barnabas data set-aside` to move its contents aside, or %w", path, errNotOurs)
	case more.Home == "" && !unused:
		err = fmt.Errorf("data directory %s has the metadata log of a node, and is not the first in log.dirs: %w", path, errNotOurs)
	case more.Home != "" && !adopt:
		err = fmt.Errorf("data directory %s belongs to the node whose first directory has the id %s: "+
			"%w, or start with --replace if that one is lost",
			path, more.Home, errNotOurs)
	default:
		// It is a primary directory in which Raft never ran, or one to adopt.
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
