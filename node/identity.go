package node

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// identity is the content of a data directory's meta.properties.
type identity struct {
	Directory id.DirectoryID // the Raft server ID, assigned at creation
	ClusterID string         // "" until the directory belongs to a cluster
	Unsynced  bool           // acknowledged writes may be missing from the disk (flush.on.ack=false)
	Address   string         // advertised cluster address in the last run
	Mounts    string         // where the disks of the other log.dirs were mounted in the last run, comma-separated
	Home      id.DirectoryID // in a secondary log directory, the ID of the node's first one
	Strict    bool           // created after version 0.1.0, and never run by it: that version drops the field
	Since03   bool           // created by version 0.3.0 or later, and never run by an older one
}

// dataDir is an opened data directory: locked, with its identity.
type dataDir struct {
	fs   vfs.FS
	path string
	lock io.Closer
	identity
	// keepsLog is true if the disk has every write acknowledged before the next registration.
	keepsLog bool
	more     []*dataDir // the other log.dirs in use (disks.go)

	clusterMu sync.Mutex // guards ClusterID, which registration sets while other goroutines run
}

func (d *dataDir) raft() string       { return filepath.Join(d.path, "raft") }
func (d *dataDir) partitions() string { return filepath.Join(d.path, "partitions") }
func (d *dataDir) metaFile() string   { return filepath.Join(d.path, "meta.properties") }
func (d *dataDir) metaCopy() string   { return filepath.Join(d.path, "meta.properties.copy") }

// openDataDir creates a directory if necessary, and locks it. want holds the configured IDs, if
// any; a directory with different ones is rejected.
func openDataDir(fsys vfs.FS, path string, want identity) (*dataDir, error) {
	if err := vfs.EnsureDir(fsys, path); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	d := &dataDir{fs: fsys, path: path}
	var err error
	if d.lock, err = fsys.Lock(filepath.Join(path, ".lock")); err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("data directory %s is in use by another process: stop it, or give this node a log.dirs of its own (%w)", path, err)
		}
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := d.load(want); err != nil {
		d.lock.Close()
		return nil, err
	}
	d.keepsLog = !d.Unsynced
	return d, nil
}

// InspectDataDir reports whether path is a node's data directory, and whether version 0.1.0 has run
// it. It takes no lock and writes nothing.
func InspectDataDir(path string) (exists, upgraded bool) {
	i, err := readIdentity(path)
	return err == nil, err == nil && !i.Strict
}

// DataDirInfo is what the defaults of a configuration depend on in an existing data directory.
type DataDirInfo struct {
	Directory id.DirectoryID
	ClusterID string // empty until the node has registered
	Before03  bool   // a version before 0.3.0 has run it
}

// DescribeDataDir returns the zero value unless path is a node's data directory. It takes no lock.
func DescribeDataDir(path string) DataDirInfo {
	i, err := readIdentity(path)
	if err != nil {
		return DataDirInfo{}
	}
	return DataDirInfo{Directory: i.Directory, ClusterID: i.ClusterID, Before03: !i.Since03}
}

func readIdentity(path string) (identity, error) {
	meta, err := (&dataDir{fs: vfs.OS(), path: path}).readMeta()
	if err != nil {
		return identity{}, err
	}
	return parseMeta(meta)
}

func (d *dataDir) close() error {
	err := d.lock.Close()
	for _, m := range d.more {
		err = errors.Join(err, m.close())
	}
	return err
}

func (d *dataDir) load(want identity) error {
	b, err := d.readMeta()
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return d.create(want)
	case err != nil:
		return fmt.Errorf("data directory: %w", err)
	}
	if d.identity, err = parseMeta(b); err != nil {
		return fmt.Errorf("%s: %w", d.metaFile(), err)
	}
	if d.Home != "" && want.Home == "" {
		return fmt.Errorf("data directory %s holds only replicas: list the primary directory, whose ID is %s, first in log.dirs", d.path, d.Home)
	}
	if want.Directory != "" && want.Directory != d.Directory && !replaces(d.Directory, want.Directory) {
		return fmt.Errorf("data directory %s is %s, the configuration expects %s: it belongs to another node", d.path, d.Directory, want.Directory)
	}
	if want.ClusterID != "" && d.ClusterID != "" && want.ClusterID != d.ClusterID {
		return fmt.Errorf("data directory %s belongs to cluster %s, the configuration names %s", d.path, d.ClusterID, want.ClusterID)
	}
	for _, name := range []string{d.metaFile(), d.metaCopy()} {
		if have, err := vfs.ReadFile(d.fs, name); err != nil || !bytes.Equal(have, d.meta()) {
			_ = d.save() // one good file suffices; the next start retries
			break
		}
	}
	return nil
}

// readMeta reads meta.properties, or its copy if it is corrupt: a node cannot rejoin its cluster
// without its ID. A file without a checksum was written by an older build or another program.
func (d *dataDir) readMeta() ([]byte, error) {
	b, err := vfs.ReadFile(d.fs, d.metaFile())
	if err == nil && checksumValid(b) {
		return b, nil
	}
	if other, err := vfs.ReadFile(d.fs, d.metaCopy()); err == nil && checksumValid(other) {
		return other, nil
	}
	if err == nil && bytes.Contains(b, []byte(metaSum)) {
		return nil, fmt.Errorf("%s and its copy are corrupt: restore one of them, or move the directory aside, keep it, and start this node with --replace", d.metaFile())
	}
	return b, err
}

const metaSum = "checksum="

// withChecksum appends the checksum line.
func withChecksum(b []byte) []byte {
	return fmt.Appendf(b, metaSum+"%08x\n", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func checksumValid(b []byte) bool {
	i := bytes.LastIndex(b, []byte(metaSum))
	return i >= 0 && bytes.Equal(b, withChecksum(b[:i:i]))
}

// create gives an empty directory an identity. It rejects a directory that holds other data.
func (d *dataDir) create(want identity) error {
	names, err := d.fs.ReadDir(d.path)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	for _, n := range names {
		if n != ".lock" && n != "lost+found" && !strings.HasSuffix(n, ".tmp") {
			return fmt.Errorf("data directory %s has no meta.properties but is not empty (%s): restore that file, or set log.dirs to another directory", d.path, n)
		}
	}
	d.Directory, d.Home, d.Strict, d.Since03 = want.Directory, want.Home, true, true
	if d.Directory == "" {
		d.Directory = id.DirectoryID(newUUID())
	}
	return d.save()
}

// setClusterID persists the ID of the directory's cluster.
func (d *dataDir) setClusterID(clusterID string) error {
	if d.clusterID() == clusterID {
		return nil
	}
	d.clusterMu.Lock()
	d.ClusterID = clusterID
	d.clusterMu.Unlock()
	return d.save()
}

// clusterID returns ClusterID, and is safe to call concurrently with setClusterID.
func (d *dataDir) clusterID() string {
	d.clusterMu.Lock()
	defer d.clusterMu.Unlock()
	return d.ClusterID
}

// setAddress persists the advertised cluster address.
func (d *dataDir) setAddress(addr string) error {
	if d.Address == addr {
		return nil
	}
	d.Address = addr
	return d.save()
}

// setUnsynced persists whether acknowledged writes may be missing from the disk. It must be set
// before the first unsynced acknowledgement, so that the next run knows.
func (d *dataDir) setUnsynced(acked bool) error {
	if d.Unsynced == acked {
		return nil
	}
	d.Unsynced = acked
	return d.save()
}

// markRegistered records that a registration has reported any possible data loss to the cluster.
// From now on the disk is complete, unless acknowledgements are unsynced.
func (d *dataDir) markRegistered(unsynced bool) error {
	d.keepsLog = true
	return d.setUnsynced(unsynced)
}

func (d *dataDir) save() error {
	for _, name := range []string{d.metaFile(), d.metaCopy()} {
		if err := vfs.WriteFileAtomic(d.fs, name, d.meta()); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return nil
}

func (d *dataDir) meta() []byte {
	var b bytes.Buffer
	version := 1
	if d.Mounts != "" {
		version = 2 // locks out single-directory builds, which would recreate the other replicas empty
	}
	fmt.Fprintf(&b, "version=%d\ndirectory.id=%s\n", version, d.Directory)
	if d.ClusterID != "" {
		fmt.Fprintf(&b, "cluster.id=%s\n", d.ClusterID)
	}
	if d.Unsynced {
		b.WriteString("unsynced.acks=true\n")
	}
	if d.Address != "" {
		fmt.Fprintf(&b, "cluster.address=%s\n", d.Address)
	}
	if d.Mounts != "" {
		fmt.Fprintf(&b, "mounts=%s\n", d.Mounts)
	}
	if d.Home != "" {
		fmt.Fprintf(&b, "home.directory=%s\n", d.Home)
	}
	if d.Strict {
		b.WriteString("config.strict=true\n")
	}
	if d.Since03 {
		b.WriteString("config.image.defaults=true\n")
	}
	return withChecksum(b.Bytes())
}

// parseMeta does not use javaconf.Properties: values are stored unescaped, and paths may contain
// backslashes.
func parseMeta(b []byte) (identity, error) {
	var i identity
	version := "1"
	lines := bufio.NewScanner(bytes.NewReader(b))
	for lines.Scan() {
		key, value, _ := strings.Cut(strings.TrimSpace(lines.Text()), "=")
		switch key {
		case "directory.id":
			i.Directory = id.DirectoryID(value)
		case "cluster.id":
			i.ClusterID = value
		case "unsynced.acks":
			i.Unsynced = value == "true"
		case "cluster.address":
			i.Address = value
		case "mounts":
			i.Mounts = value
		case "home.directory":
			i.Home = id.DirectoryID(value)
		case "config.strict":
			i.Strict = value == "true"
		case "config.image.defaults":
			i.Since03 = value == "true"
		case "version":
			version = value
		case "broker.id", "node.id":
			return i, errors.New("written by Apache Kafka: adopt it with `barnabas migrate`, or set log.dirs to another directory")
		}
	}
	if version != "1" && version != "2" {
		return i, fmt.Errorf("version %q, and this build reads 1 and 2: start a newer build, or set log.dirs to another directory", version)
	}
	if i.Directory == "" {
		return i, errors.New("has no directory.id: the file is corrupt; restore it, or move the directory aside, keep it, and start this node with --replace")
	}
	return i, lines.Err()
}

// newUUID is 16 random bytes as Kafka writes its ids: base64url without padding, 22 characters, no
// leading '-'.
func newUUID() string {
	for {
		var b [16]byte
		rand.Read(b[:]) // never fails (crypto/rand)
		if s := base64.RawURLEncoding.EncodeToString(b[:]); s[0] != '-' {
			return s
		}
	}
}
