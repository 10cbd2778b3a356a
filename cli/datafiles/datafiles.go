// Package datafiles does the file operations of the recovery runbooks, for `barnabas data`.
//
// Each log directory has a holding area, set-aside/, which the broker ignores. It contains batches,
// named by their creation time, that each repeat the layout of the log directory. Two rules protect
// the data: no operation replaces a file, and only the holding area can be deleted from.
//
// The identity is a log directory's meta.properties. The commit journal is the write-ahead log that the
// partitions of one log directory share; see replayJournal.
//
// A Path must not be used concurrently.
package datafiles

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Names in a log directory.
const (
	holdingArea   = "set-aside"
	lockFile      = ".lock"
	identityFile  = "meta.properties" // also the prefix of its copy
	partitionsDir = "partitions"
	raftDir       = "raft"
	contactFile   = "expected-by"
)

// kafkaIdentity matches the meta.properties of Apache Kafka, whose lock would go unnoticed.
var kafkaIdentity = regexp.MustCompile(`(?m)^(broker|node)\.id=`)

// Path is a log directory, or a file or directory in one. Unless a broker holds the directory's
// lock, the Path holds it until Close, so that no broker starts during an operation.
type Path struct {
	root string    // the log directory
	base string    // root, or the batch that contains the path
	rel  string    // relative to base; "." for all of it
	lock io.Closer // nil if a broker is running
	log  *slog.Logger

	// Unused is set by the caller if the running broker has confirmed that it does not use the path.
	Unused bool
}

// Open finds the log directory that contains name, and locks it unless a broker has done so. An empty
// directory counts as a new one. The caller must close the Path.
func Open(name string, logger *slog.Logger) (*Path, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(name); err != nil {
		return nil, err
	}
	root, err := findRoot(name)
	if err != nil {
		return nil, err
	}
	identity := filepath.Join(root, identityFile)
	if text, _ := os.ReadFile(identity); kafkaIdentity.Match(text) { // it may be missing or corrupt
		return nil, fmt.Errorf("%s is a directory of Apache Kafka, and these are Kafka's files: name a path that a barnabas node uses", root)
	}
	if owner := max(platform.Owner(root), platform.Owner(identity)); os.Geteuid() == 0 && owner > 0 {
		return nil, fmt.Errorf("%s belongs to the user %d, whose node could not read what root writes there: run this with %s",
			root, owner, shell.Program("sudo").With("-u", fmt.Sprint("#", owner)))
	}
	p := &Path{root: root, base: root, log: logger}
	if p.rel, err = filepath.Rel(root, name); err != nil {
		return nil, err
	}
	if parts := strings.Split(p.rel, string(filepath.Separator)); parts[0] == holdingArea {
		if len(parts) == 1 {
			return nil, fmt.Errorf("name one of the directories in %s: `barnabas data list` shows them", name)
		}
		p.base, p.rel = filepath.Join(root, holdingArea, parts[1]), filepath.Clean(filepath.Join(parts[2:]...))
	}
	switch lock, err := vfs.OS().Lock(filepath.Join(root, lockFile)); {
	case err == nil:
		p.lock = lock
	case !errors.Is(err, vfs.ErrLocked):
		return nil, err
	}
	return p, nil
}

// findRoot returns the nearest directory at or above name that has a lock file or an identity. A batch does
// not count, although it may hold the identity of a log directory that was set aside whole.
func findRoot(name string) (string, error) {
	for dir := name; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		isBatch := filepath.Base(filepath.Dir(dir)) == holdingArea
		hasNodeLock := filepath.Base(dir) != raftDir && exists(filepath.Join(dir, lockFile)) // the metadata log has its own
		if !isBatch && (hasNodeLock || exists(filepath.Join(dir, identityFile))) {
			return dir, nil
		}
	}
	if names, err := contents(name); err == nil && len(names) == 0 {
		return name, nil
	}
	return "", fmt.Errorf("%s is not in one of a broker's log.dirs", name)
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// contents lists the data in a log directory or batch, with the identity files first. A broker
// refuses data without an identity, so it cannot start on the result of an interrupted move.
func contents(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		switch name := e.Name(); {
		case name == lockFile, name == holdingArea, name == "lost+found":
		case strings.HasPrefix(name, identityFile):
			names = slices.Insert(names, 0, name)
		default:
			names = append(names, name)
		}
	}
	return names, err
}

// Close releases the lock.
func (p *Path) Close() error {
	if p.lock == nil {
		return nil
	}
	return p.lock.Close()
}

func (p *Path) String() string { return filepath.Join(p.base, p.rel) }

func (p *Path) isSetAside() bool { return p.base != p.root }

// InUse reports whether a running broker may read or write the path. These never count as in use: the holding
// area, the partition directories and journals that the broker has itself renamed out of use, and the contact
// file, which an operator may remove from a running node.
func (p *Path) InUse() bool {
	name := filepath.Base(p.rel)
	isLeftover := log.IsSetAside(name) || strings.HasPrefix(name, "barnabas.journal.retired.") || p.rel == contactFile
	return p.lock == nil && !p.isSetAside() && !isLeftover && !p.Unused
}

func (p *Path) errRunning() error {
	return fmt.Errorf("a broker is using %s: stop it, or restart it in maintenance mode (barnabas.maintenance=true)", p.root)
}

// prepare checks that the path may be moved or copied, and returns its entries relative to base. For a
// partition directory it first replays the journal, which stays behind.
func (p *Path) prepare() (names []string, err error) {
	switch {
	case p.InUse():
		return nil, p.errRunning()
	case p.rel == lockFile:
		return nil, fmt.Errorf("%s holds no data, and is released when the broker stops", p)
	case p.rel != ".":
		return []string{p.rel}, p.replayJournal(p.base)
	}
	if names, err = contents(p.base); err == nil && len(names) == 0 {
		err = fmt.Errorf("%s holds no data", p)
	}
	return names, err
}

// replayJournal empties the commit journal of base if the path is a partition directory. After a
// crash, the journal may hold the only copy of the partition's latest records.
func (p *Path) replayJournal(base string) error {
	info, err := os.Stat(p.String())
	isPartition := err == nil && info.IsDir() && filepath.Dir(p.rel) == partitionsDir
	brokerOwnsJournal := base == p.root && p.lock == nil
	if !isPartition || brokerOwnsJournal {
		return nil
	}
	return log.ReplayJournal(vfs.OS(), filepath.Join(base, partitionsDir), p.log)
}

// newBatch creates an empty directory in the holding area.
func (p *Path) newBatch() (string, error) {
	area := filepath.Join(p.root, holdingArea)
	if err := vfs.EnsureDir(vfs.OS(), area); err != nil {
		return "", err
	}
	for at := time.Now().UTC(); ; at = at.Add(time.Second) {
		batch := filepath.Join(area, at.Format("20060102T150405Z"))
		if err := os.Mkdir(batch, 0o750); !errors.Is(err, fs.ErrExist) {
			return batch, errors.Join(err, vfs.OS().SyncDir(area))
		}
	}
}

// SetAside moves the path into a new batch, and returns its new name.
func (p *Path) SetAside() (string, error) {
	if p.isSetAside() {
		return "", fmt.Errorf("%s is set aside already", p)
	}
	names, err := p.prepare()
	if err != nil {
		return "", err
	}
	batch, err := p.newBatch()
	if err != nil {
		return "", err
	}
	return filepath.Join(batch, p.rel), move(p.root, batch, names)
}

// PutBack moves the path from its batch to its place in the log directory, and returns that.
func (p *Path) PutBack() (string, error) {
	if err := p.CheckSetAside(); err != nil {
		return "", err
	}
	if p.lock == nil {
		return "", p.errRunning()
	}
	names, err := p.prepare()
	if err != nil {
		return "", err
	}
	for _, name := range names {
		if target := filepath.Join(p.root, name); exists(target) {
			return "", fmt.Errorf("%s exists, so nothing was moved: set it aside first, or put back single partition directories", target)
		}
	}
	if err := p.replayJournal(p.root); err != nil { // its entries must not reach the returning files
		return "", err
	}
	slices.Reverse(names) // the identity returns last
	if err := move(p.base, p.root, names); err != nil {
		return "", err
	}
	p.removeEmptyParents()
	return filepath.Join(p.root, p.rel), nil
}

// move renames the entries in order, and makes each step durable.
func move(from, to string, names []string) error {
	fsys := vfs.OS()
	for _, name := range names {
		source, target := filepath.Join(from, name), filepath.Join(to, name)
		if err := vfs.EnsureDir(fsys, filepath.Dir(target)); err != nil {
			return err
		}
		if err := os.Rename(source, target); err != nil {
			return err
		}
		if err := errors.Join(fsys.SyncDir(filepath.Dir(target)), fsys.SyncDir(filepath.Dir(source))); err != nil {
			return err
		}
	}
	return nil
}

// CheckSetAside fails unless the path is in the holding area.
func (p *Path) CheckSetAside() error {
	if !p.isSetAside() {
		return fmt.Errorf("%s is not in %s: this command accepts only what `barnabas data set-aside` or `import` has put there",
			p, filepath.Join(p.root, holdingArea))
	}
	return nil
}

// Delete removes a path in the holding area.
func (p *Path) Delete() error {
	if err := p.CheckSetAside(); err != nil {
		return err
	}
	if err := os.RemoveAll(p.String()); err != nil {
		return err
	}
	p.removeEmptyParents()
	return nil
}

func (p *Path) removeEmptyParents() {
	for dir := p.String(); dir != p.root; dir = filepath.Dir(dir) {
		if info, err := os.Lstat(dir); err == nil && info.IsDir() {
			_ = os.Remove(dir) // fails unless it is empty
		}
	}
}

// AcceptLossFile returns the file whose presence lets the node start once without the metadata
// that it has lost.
func (p *Path) AcceptLossFile() (string, error) {
	raft := filepath.Join(p.root, raftDir)
	if p.String() != p.root || !exists(raft) {
		return "", fmt.Errorf("%s has no metadata log: specify the first of the node's log.dirs", p)
	}
	return filepath.Join(raft, "accept-loss"), nil
}
