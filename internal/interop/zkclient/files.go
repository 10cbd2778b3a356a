package zkclient

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"hash/adler32"
	"io"
	"maps"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/snappy/xerial"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Files is the tree recovered from the files of a stopped ZooKeeper 3.4 to 3.9: the newest valid
// snapshot plus the later transaction logs. See FileSnap and FileTxnLog in
// org.apache.zookeeper.server.persistence, and DataTree.processTxn.
type Files struct {
	Snapshot string // the file; empty: there was none
	Zxid     int64  // of the last change
	Logs     int    // number of log files

	time       int64 // of the last change
	nodes      map[string]*fileNode
	ephemerals map[int64]map[string]bool // by session
	sessions   map[int64]int32           // timeouts in milliseconds
}

type fileNode struct {
	Node
	owner      int64
	names      map[string]bool
	aclMissing bool // the ACL is newer than the snapshot's ACL table, and must come from the log
}

const (
	snapMagic = 0x5a4b534e // ZKSN
	logMagic  = 0x5a4b4c47 // ZKLG
)

// numbered is a snapshot or log file, with the zxid from its name.
type numbered struct {
	name string
	zxid int64
}

// find lists the files named <kind>.<zxid> in dirs or their version-2 subdirectories, oldest first.
func find(dirs []string, kind string) (out []numbered, err error) {
	for _, dir := range dirs {
		if below := filepath.Join(dir, "version-2"); isDir(below) {
			dir = below
		}
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			rest, ok := strings.CutPrefix(e.Name(), kind+".")
			number, _, _ := strings.Cut(rest, ".") // .gz or .snappy may follow
			if zxid, err := strconv.ParseInt(number, 16, 64); ok && err == nil {
				out = append(out, numbered{filepath.Join(dir, e.Name()), zxid})
			}
		}
	}
	slices.SortFunc(out, func(a, b numbered) int { return cmp.Compare(a.zxid, b.zxid) })
	return out, nil
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// ReadFiles reads ZooKeeper's dataDir, and its dataLogDir if that is separate.
func ReadFiles(dirs ...string) (*Files, error) {
	snaps, err := find(dirs, "snapshot")
	if err != nil {
		return nil, err
	}
	logs, err := find(dirs, "log")
	if err != nil {
		return nil, err
	}
	if len(snaps)+len(logs) == 0 {
		return nil, fmt.Errorf("%s has neither snapshot.* nor log.*: specify ZooKeeper's dataDir, and its dataLogDir if it has one",
			strings.Join(dirs, ", "))
	}
	f := newFiles()
	var broken []error
	for _, s := range slices.Backward(snaps) {
		if err := f.readSnapshot(s.name); err != nil {
			broken = append(broken, fmt.Errorf("%s: %w", s.name, err))
			f = newFiles()
			continue
		}
		f.Snapshot, f.Zxid = s.name, s.zxid
		break
	}
	if f.Snapshot == "" && len(snaps) > 0 {
		return nil, fmt.Errorf("no valid snapshot: %w", errors.Join(broken...))
	}
	first := 0 // the log that contains the first transaction after the snapshot
	for i, l := range logs {
		if l.zxid <= f.Zxid+1 {
			first = i
		}
	}
	for _, l := range logs[min(first, len(logs)):] {
		if f.lacks(l.zxid - 1) {
			return nil, fmt.Errorf("the changes between zxid %#x and %s are missing: %s", f.Zxid, l.name, otherFiles)
		}
		if err := f.readLog(l.name); err != nil {
			return nil, fmt.Errorf("%s: %w", l.name, err)
		}
	}
	// An older snapshot may replace an unreadable one only if the logs reach the latter's zxid.
	if len(broken) > 0 && f.lacks(snaps[len(snaps)-1].zxid) {
		return nil, fmt.Errorf("%w, and no log has its changes after zxid %#x: %s", broken[0], f.Zxid, otherFiles)
	}
	for p, n := range f.nodes {
		if n.aclMissing {
			return nil, fmt.Errorf("the ACL of %s is neither in %s nor in a later log: specify the dataLogDir too, if the server has one",
				p, f.Snapshot)
		}
	}
	f.Logs = len(logs)
	return f, nil
}

const otherFiles = "specify both dataDir and dataLogDir, or use the files of another server"

// lacks reports whether zxid is a transaction that has not been read. A zxid's upper half is the leader
// epoch, and its lower half a counter from 1, so one whose counter is 0 names no transaction.
func (f *Files) lacks(zxid int64) bool { return zxid > f.Zxid && uint32(zxid) > 0 }

func newFiles() *Files {
	return &Files{
		nodes:      map[string]*fileNode{"/": {names: map[string]bool{}}},
		ephemerals: map[int64]map[string]bool{},
		sessions:   map[int64]int32{},
	}
}

// unpacked returns a file's content; snapshots may be compressed (zookeeper.snapshot.compression.method).
func unpacked(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	switch filepath.Ext(name) {
	case ".gz":
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	case ".snappy":
		return xerial.Decode(b)
	}
	return b, nil
}

// readSnapshot loads a snapshot: its sessions, its table of ACLs, its znodes up to the end marker "/", and an
// Adler-32 checksum. The root's path is "". A snapshot is fuzzy: ZooKeeper writes it while applying changes,
// so it may include some that are later than the zxid in its name.
func (f *Files) readSnapshot(name string) error {
	b, err := unpacked(name)
	if err != nil {
		return err
	}
	d := jute.NewDecoder(b)
	if magic := d.Int(); d.Err() != nil || magic != snapMagic {
		return errors.New("not a snapshot")
	}
	d.Int()  // version
	d.Long() // database
	for range d.Int() {
		session := d.Long()
		f.sessions[session] = d.Int()
		if d.Err() != nil {
			return d.Err()
		}
	}
	lists := map[int64][]jute.ACL{}
	for range d.Int() {
		number := d.Long()
		lists[number] = d.ACLs()
		if d.Err() != nil {
			return d.Err()
		}
	}
	for {
		p := d.String()
		if d.Err() != nil {
			return d.Err()
		}
		if p == "/" {
			break
		}
		n := &fileNode{names: map[string]bool{}}
		n.Data = d.Bytes()
		number := d.Long()
		n.ACL = lists[number]
		n.aclMissing = number != -1 && n.ACL == nil // -1: open
		n.Czxid, n.Mzxid, n.Ctime, n.Mtime = d.Long(), d.Long(), d.Long(), d.Long()
		n.Version, n.Creates, n.Aversion = d.Int(), d.Int(), d.Int()
		n.owner, n.Pzxid = d.Long(), d.Long()
		if p == "" {
			p = "/"
		}
		f.add(p, n)
	}
	sum := adler32.Checksum(b[:len(b)-d.Len()])
	if said := d.Long(); d.Err() != nil || said != int64(sum) {
		return errors.New("checksum mismatch")
	}
	return nil
}

func (f *Files) add(p string, n *fileNode) {
	if old := f.nodes[p]; old != nil {
		n.names = old.names
	}
	n.decodeOwner(n.owner)
	f.nodes[p] = n
	if n.Ephemeral {
		if f.ephemerals[n.owner] == nil {
			f.ephemerals[n.owner] = map[string]bool{}
		}
		f.ephemerals[n.owner][p] = true
	}
	if p == "/" {
		return
	}
	up := path.Dir(p)
	if f.nodes[up] == nil { // parents come first, but a fuzzy snapshot may miss one
		f.nodes[up] = &fileNode{names: map[string]bool{}}
	}
	f.nodes[up].names[path.Base(p)] = true
}

// decodeOwner derives the kind of znode from ephemeralOwner
// (org.apache.zookeeper.server.EphemeralType).
func (n *fileNode) decodeOwner(owner int64) {
	const extended, kind, value = 0xff << 56, 0xffff << 40, 1<<40 - 1
	switch {
	case owner == math.MinInt64:
		n.Container = true
	case uint64(owner)&extended == extended && uint64(owner)&kind == 0:
		n.TTL = owner & value
	default:
		n.Ephemeral, n.Session = owner != 0, owner
	}
}

// readLog replays the transactions after f.Zxid. It ignores a torn last entry, which was never
// acknowledged.
func (f *Files) readLog(name string) error {
	b, err := readWithoutPadding(name)
	if err != nil {
		return err
	}
	d := jute.NewDecoder(b)
	if magic := d.Int(); d.Err() != nil || magic != logMagic {
		if len(bytes.Trim(b, "\x00")) == 0 {
			return nil // the server died when it had just made the file
		}
		return errors.New("not a transaction log")
	}
	d.Int()  // version
	d.Long() // database
	at := len(b) - d.Len()
	for entry := entryAt(b, at); entry != nil; entry = entryAt(b, at) {
		if err := f.entry(entry); err != nil {
			return fmt.Errorf("the entry at byte %d: %w", at, err)
		}
		at += entryHead + len(entry) + 1
	}
	for i, end := at, len(bytes.TrimRight(b, "\x00")); i < end; i++ { // the length may be corrupt, so try every offset
		if b[i] == entryEnd && entryAt(b, i+1) != nil {
			return fmt.Errorf("the entry at byte %d is corrupt and is not the last one: use the files of another server", at)
		}
	}
	return nil
}

// readWithoutPadding leaves out most of the zeros with which ZooKeeper preallocates a log, 64 MiB
// at a time.
func readWithoutPadding(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	const step = 256 << 10
	for chunk, zeros := make([]byte, step), make([]byte, step); size >= 2*step; size -= step {
		if _, err := file.ReadAt(chunk, size-step); err != nil {
			return nil, err
		}
		if !bytes.Equal(chunk, zeros) {
			break
		}
	}
	b := make([]byte, size)
	_, err = file.ReadAt(b, 0)
	return b, err
}

const (
	entryHead = 12  // bytes before an entry: checksum and size
	entryEnd  = 'B' // the byte after it
)

// entryAt returns the entry at a byte offset, or nil if it is incomplete or its checksum is wrong.
func entryAt(log []byte, at int) []byte {
	d := jute.NewDecoder(log[min(at, len(log)):])
	sum, entry := d.Long(), d.Bytes()
	if len(entry) == 0 || sum>>32 != 0 || sum != int64(adler32.Checksum(entry)) {
		return nil
	}
	return entry
}

// opCreateSession occurs only in transaction logs.
const opCreateSession jute.Op = -10

// entry applies one log entry.
func (f *Files) entry(b []byte) error {
	d := jute.NewDecoder(b)
	session := d.Long()
	d.Int() // cxid
	zxid := d.Long()
	time := d.Long()
	op := jute.Op(d.Int())
	if d.Err() != nil || zxid <= f.Zxid {
		return d.Err()
	}
	f.Zxid, f.time = zxid, time
	if op == opCreateSession {
		f.sessions[session] = d.Int()
		return d.Err()
	}
	if op == jute.OpClose {
		delete(f.sessions, session)
		for p := range f.ephemerals[session] {
			f.drop(p)
		}
		return nil
	}
	if op == jute.OpMulti {
		return f.multi(&d, session)
	}
	return f.change(op, &d, session)
}

// multi applies a multi unless it failed. The log also has failed ones, including the operations
// before the failure.
func (f *Files) multi(d *jute.Decoder, session int64) error {
	type part struct {
		op   jute.Op
		body []byte
	}
	var parts []part
	for range d.Int() {
		p := part{jute.Op(d.Int()), d.Bytes()}
		if d.Err() != nil || p.op == jute.OpError {
			return d.Err()
		}
		parts = append(parts, p)
	}
	for _, p := range parts {
		d := jute.NewDecoder(p.body)
		if err := f.change(p.op, &d, session); err != nil {
			return err
		}
	}
	return nil
}

// change applies one write. Snapshots are fuzzy and may already include it, so conflicts are not
// errors.
func (f *Files) change(op jute.Op, d *jute.Decoder, session int64) error {
	switch op {
	case jute.OpCreate, jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL:
		p := d.String()
		n := &fileNode{names: map[string]bool{}}
		n.Data, n.ACL = bytes.Clone(d.Bytes()), d.ACLs()
		n.Stat = Stat{Czxid: f.Zxid, Mzxid: f.Zxid, Pzxid: f.Zxid, Ctime: f.time, Mtime: f.time}
		if op == jute.OpContainer {
			n.owner = math.MinInt64
		} else if op != jute.OpCreateTTL && d.Bool() {
			n.owner = session
		}
		creates := d.Int() // of the parent
		if op == jute.OpCreateTTL {
			n.owner = -1<<56 | d.Long()
		}
		up := f.nodes[path.Dir(p)]
		if d.Err() != nil || up == nil {
			return d.Err()
		}
		if creates == -1 { // written by old servers
			creates = up.Creates + 1
		}
		up.Creates, up.Pzxid = max(up.Creates, creates), max(up.Pzxid, f.Zxid)
		f.drop(p) // the snapshot may have a later state of this subtree, which the log rebuilds
		f.add(p, n)
	case jute.OpDelete, jute.OpDropUnowned:
		f.drop(d.String())
	case jute.OpSetData:
		p, data := d.String(), d.Bytes()
		if n := f.nodes[p]; n != nil {
			n.Data = bytes.Clone(data)
			n.Version = d.Int()
			n.Mzxid = f.Zxid
			n.Mtime = f.time
		}
	case jute.OpSetACL:
		p, list := d.String(), d.ACLs()
		if n := f.nodes[p]; n != nil {
			n.ACL, n.Aversion, n.aclMissing = list, d.Int(), false
		}
	}
	return d.Err()
}

func (f *Files) drop(p string) {
	n := f.nodes[p]
	if n == nil || p == "/" {
		return
	}
	for name := range n.names {
		f.drop(path.Join(p, name))
	}
	delete(f.nodes, p)
	delete(f.ephemerals[n.owner], p)
	if up := f.nodes[path.Dir(p)]; up != nil {
		delete(up.names, path.Base(p))
		up.Pzxid = max(up.Pzxid, f.Zxid)
	}
}

// Node returns a znode.
func (f *Files) Node(path string) (Node, jute.Code) {
	n := f.nodes[path]
	if n == nil {
		return Node{}, jute.NoNode
	}
	out := n.Node
	out.Children = int32(len(n.names))
	return out, jute.OK
}

// Children returns the names of a znode's children and its sequence counter.
func (f *Files) Children(path string) (names []string, creates int32, code jute.Code) {
	n := f.nodes[path]
	if n == nil {
		return nil, 0, jute.NoNode
	}
	return slices.Collect(maps.Keys(n.names)), n.Creates, jute.OK
}
