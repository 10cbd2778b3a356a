// Package datadir opens and locks a node's log directories, and names the files in them.
//
// A Dir's Identity is stored twice, with a checksum, because a node cannot rejoin its cluster
// without it. The directory ID is also the Raft server ID. Setters must not run concurrently with
// each other; ClusterID may be called at any time.
//
// The first of log.dirs is the primary directory, or home: it holds the node's identity and the
// metadata log. A Disk is one of the others, which hold only replicas.
package datadir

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

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Identity is the content of a data directory's meta.properties.
type Identity struct {
	Directory id.DirectoryID // the Raft server ID, assigned at creation
	ClusterID string         // "" until the directory belongs to a cluster
	Unsynced  bool           // acknowledged writes may be missing from the disk (flush.on.ack=false)
	Address   string         // advertised cluster address in the last run
	Mounts    string         // where the disks of the other log.dirs were mounted in the last run, comma-separated
	Home      id.DirectoryID // in a secondary log directory, the ID of the node's first one
	Strict    bool           // created after version 0.1.0, and never run by it: that version drops the field
	Since03   bool           // created by version 0.3.0 or later, and never run by an older one
}

// Dir is an opened data directory: locked, with its identity.
type Dir struct {
	FS   vfs.FS
	Path string
	lock io.Closer
	Identity
	// KeepsLog is true if the disk has every write acknowledged before the next registration.
	KeepsLog bool
	disks    []*Disk // the other log.dirs

	clusterMu sync.Mutex // guards ClusterID, which registration sets while other goroutines run
}

// Open creates a directory if necessary, and locks it. want holds the configured IDs, if
// any; a directory with different ones is rejected.
func Open(fsys vfs.FS, path string, want Identity) (*Dir, error) {
	if err := vfs.EnsureDir(fsys, path); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	d := &Dir{FS: fsys, Path: path}
	var err error
	if d.lock, err = fsys.Lock(filepath.Join(path, ".lock")); err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("data directory %s is in use by another process: "+
				"stop it, or give this node a log.dirs of its own (%w)", path, err)
		}
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := d.load(want); err != nil {
		d.lock.Close()
		return nil, err
	}
	// A clean shutdown clears Unsynced, so it is still set only if the last run may have lost writes.
	d.KeepsLog = !d.Unsynced
	return d, nil
}

// ReadIdentity reads a directory's identity without locking it.
func ReadIdentity(path string) (Identity, error) {
	meta, err := (&Dir{FS: vfs.OS(), Path: path}).readMeta()
	if err != nil {
		return Identity{}, err
	}
	return parseMeta(meta)
}

func (d *Dir) Close() error {
	err := d.lock.Close()
	for _, disk := range d.disks {
		err = errors.Join(err, disk.close())
	}
	return err
}

// load reads the identity, or creates one, and checks it against want. It repairs a file that differs,
// as after a crash between the two writes of save.
func (d *Dir) load(want Identity) error {
	b, err := d.readMeta()
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return d.create(want)
	case err != nil:
		return fmt.Errorf("data directory: %w", err)
	}
	if d.Identity, err = parseMeta(b); err != nil {
		return fmt.Errorf("%s: %w", d.MetaFile(), err)
	}
	if d.Home != "" && want.Home == "" {
		return fmt.Errorf("data directory %s holds only replicas: "+
			"list the primary directory, whose ID is %s, first in log.dirs", d.Path, d.Home)
	}
	if want.Directory != "" && want.Directory != d.Directory && !Replaces(d.Directory, want.Directory) {
		return fmt.Errorf("data directory %s is %s, the configuration expects %s: it belongs to another node",
			d.Path, d.Directory, want.Directory)
	}
	if want.ClusterID != "" && d.Identity.ClusterID != "" && want.ClusterID != d.Identity.ClusterID {
		return fmt.Errorf("data directory %s belongs to cluster %s, the configuration names %s",
			d.Path, d.Identity.ClusterID, want.ClusterID)
	}
	for _, name := range []string{d.MetaFile(), d.metaCopy()} {
		if have, err := vfs.ReadFile(d.FS, name); err != nil || !bytes.Equal(have, d.meta()) {
			_ = d.save() // one good file suffices; the next start retries
			break
		}
	}
	return nil
}

// readMeta reads meta.properties, or its copy if it is corrupt: a node cannot rejoin its cluster
// without its ID. A file without a checksum was written by an older build or another program.
func (d *Dir) readMeta() ([]byte, error) {
	b, err := vfs.ReadFile(d.FS, d.MetaFile())
	if err == nil && ChecksumValid(b) {
		return b, nil
	}
	if other, err := vfs.ReadFile(d.FS, d.metaCopy()); err == nil && ChecksumValid(other) {
		return other, nil
	}
	if err == nil && bytes.Contains(b, []byte(metaSum)) {
		return nil, fmt.Errorf("%s and its copy are corrupt: restore one of them, "+
			"or move the directory aside (`barnabas data set-aside`), keep it, and start this node with --replace",
			d.MetaFile())
	}
	return b, err
}

const metaSum = "checksum="

// WithChecksum appends the checksum line.
func WithChecksum(b []byte) []byte {
	return fmt.Appendf(b, metaSum+"%08x\n", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// ChecksumValid verifies the line that WithChecksum appended.
func ChecksumValid(b []byte) bool {
	i := bytes.LastIndex(b, []byte(metaSum))
	return i >= 0 && bytes.Equal(b, WithChecksum(b[:i:i]))
}

// setAsideDir holds what `barnabas data set-aside` has moved. The node never reads it.
const setAsideDir = "set-aside"

// create gives an empty directory an identity. It rejects a directory that holds other data.
func (d *Dir) create(want Identity) error {
	names, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	for _, n := range names {
		holdsNoData := n == ".lock" || n == "lost+found" || n == setAsideDir || strings.HasSuffix(n, ".tmp")
		if !holdsNoData {
			return fmt.Errorf("data directory %s has no meta.properties but is not empty (%s): "+
				"restore that file, or set log.dirs to another directory", d.Path, n)
		}
	}
	d.Directory = want.Directory
	d.Home = want.Home
	d.Strict = true
	d.Since03 = true
	if d.Directory == "" {
		d.Directory = id.DirectoryID(NewUUID())
	}
	return d.save()
}

// SetClusterID persists the ID of the directory's cluster.
func (d *Dir) SetClusterID(clusterID string) error {
	if d.ClusterID() == clusterID {
		return nil
	}
	d.clusterMu.Lock()
	d.Identity.ClusterID = clusterID
	d.clusterMu.Unlock()
	return d.save()
}

// ClusterID returns Identity.ClusterID, and is safe to call concurrently with SetClusterID.
func (d *Dir) ClusterID() string {
	d.clusterMu.Lock()
	defer d.clusterMu.Unlock()
	return d.Identity.ClusterID
}

// SetAddress persists the advertised cluster address.
func (d *Dir) SetAddress(addr string) error {
	if d.Address == addr {
		return nil
	}
	d.Address = addr
	return d.save()
}

// SetUnsynced persists whether acknowledged writes may be missing from the disk. It must be set
// before the first unsynced acknowledgement, so that the next run knows.
func (d *Dir) SetUnsynced(acked bool) error {
	if d.Unsynced == acked {
		return nil
	}
	d.Unsynced = acked
	return d.save()
}

// MarkRegistered records that a registration has reported any possible data loss to the cluster.
// From now on the disk is complete, unless acknowledgements are unsynced.
func (d *Dir) MarkRegistered(unsynced bool) error {
	d.KeepsLog = true
	return d.SetUnsynced(unsynced)
}

func (d *Dir) save() error {
	for _, name := range []string{d.MetaFile(), d.metaCopy()} {
		if err := vfs.WriteFileAtomic(d.FS, name, d.meta()); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return nil
}

// meta returns the content of meta.properties and of its copy.
func (d *Dir) meta() []byte {
	var b bytes.Buffer
	version := 1
	if d.Mounts != "" {
		version = 2 // locks out single-directory builds, which would recreate the other replicas empty
	}
	fmt.Fprintf(&b, "version=%d\ndirectory.id=%s\n", version, d.Directory)
	if d.Identity.ClusterID != "" {
		fmt.Fprintf(&b, "cluster.id=%s\n", d.Identity.ClusterID)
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
	return WithChecksum(b.Bytes())
}

// parseMeta does not use javaconf.Properties: values are stored unescaped, and paths may contain
// backslashes.
func parseMeta(b []byte) (Identity, error) {
	var i Identity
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
		return i, errors.New("has no directory.id: the file is corrupt; " +
			"restore it, or move the directory aside (`barnabas data set-aside`), keep it, and start this node with --replace")
	}
	return i, lines.Err()
}

// NewUUID is 16 random bytes as Kafka writes its ids: base64url without padding, 22 characters, no
// leading '-'.
func NewUUID() string {
	for {
		var b [16]byte
		rand.Read(b[:]) // never fails (crypto/rand)
		if s := base64.RawURLEncoding.EncodeToString(b[:]); s[0] != '-' {
			return s
		}
	}
}

// replacementInfix separates the configured ID from the random suffix.
const replacementInfix = "-replacement-"

// Replaces reports whether the directory ID was derived from the configured one.
func Replaces(actual, configured id.DirectoryID) bool {
	return configured != "" && strings.HasPrefix(string(actual), string(configured)+replacementInfix)
}

// Retire stores a new ID, derived from the current one. It takes effect at the next Open.
// It serves a node with a configured ID that has lost its data. Raft must not see the old ID again, because it
// would count on the lost log and votes.
func (d *Dir) Retire() (id.DirectoryID, error) {
	// A certificate that was made from the cluster secret names the old ID.
	if err := d.FS.Remove(d.KeysFile()); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return "", fmt.Errorf("data directory: %w", err)
	}
	if err := d.FS.SyncDir(d.Path); err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}
	next := &Dir{FS: d.FS, Path: d.Path, Identity: d.Identity} // handlers still read d
	next.Directory += id.DirectoryID(replacementInfix + NewUUID())
	return next.Directory, next.save()
}
