package zkclient_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"hash/adler32"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy/xerial"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// The encodings in this file are those of ZooKeeper's FileSnap, FileTxnLog and zookeeper.jute.

var private = []jute.ACL{{Perms: jute.PermAll, Scheme: "digest", ID: "ann:hash"}}

// encode concatenates the jute encodings of fields.
func encode(fields ...any) (b []byte) {
	for _, field := range fields {
		switch f := field.(type) {
		case int:
			b = jute.AppendInt(b, int32(f))
		case jute.Op:
			b = jute.AppendInt(b, int32(f))
		case int64:
			b = jute.AppendLong(b, f)
		case bool:
			b = jute.AppendBool(b, f)
		case string:
			b = jute.AppendString(b, f)
		case []byte:
			b = jute.AppendBytes(b, f)
		case []jute.ACL:
			b = jute.AppendACLs(b, f)
		default:
			panic(f)
		}
	}
	return b
}

// References to a snapshot's ACL table.
const (
	openACL    int64 = -1
	privateACL int64 = 1
	laterACL   int64 = 2 // added after the table was written
)

const (
	ann int64 = 0x100 // a session that is open in every snapshot
	bob int64 = 0x200
)

// savedStat is the Stat of every znode in a snapshot.
var savedStat = zkclient.Stat{Czxid: 1, Mzxid: 2, Pzxid: 3, Ctime: 4, Mtime: 5, Version: 6, Aversion: 7}

func saved(path string, acl, owner int64) []byte {
	return encode(path, "saved", acl, int64(1), int64(2), int64(4), int64(5), 6, 0, 7, owner, int64(3))
}

func snapshot(znodes ...[]byte) []byte {
	header := encode(0x5a4b534e, 2, int64(-1))
	sessions := encode(1, ann, 6000)
	acls := encode(1, privateACL, private)
	b := slices.Concat(header, sessions, acls, saved("", openACL, 0), slices.Concat(znodes...), encode("/"))
	return append(b, encode(int64(adler32.Checksum(b)))...)
}

type txn struct {
	session int64
	op      jute.Op
	body    []byte
}

const opCreateSession jute.Op = -10

const logTime = 1000

func logEntry(entry []byte) []byte {
	return append(encode(int64(adler32.Checksum(entry)), entry), 'B')
}

// txnLog numbers the transactions from zxid on. The time of each is logTime plus its zxid.
func txnLog(zxid int64, txns ...txn) []byte {
	b := encode(0x5a4b4c47, 2, int64(0))
	for _, x := range txns {
		b = append(b, logEntry(append(encode(x.session, 0, zxid, logTime+zxid, x.op), x.body...))...)
		zxid++
	}
	return b
}

// create is a transaction that leaves the parent's sequence counter at 1.
func create(path string) txn {
	return txn{ann, jute.OpCreate, encode(path, "new", jute.OpenACL, false, 1)}
}

func remove(path string) txn { return txn{ann, jute.OpDelete, encode(path)} }

func multi(parts ...txn) txn {
	body := encode(len(parts))
	for _, p := range parts {
		body = append(body, encode(p.op, p.body)...)
	}
	return txn{ann, jute.OpMulti, body}
}

type dataDir map[string][]byte

func (d dataDir) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range d {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func (d dataDir) read(t *testing.T) *zkclient.Files {
	t.Helper()
	files, err := zkclient.ReadFiles(d.write(t))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func (d dataDir) wantError(t *testing.T, text string) {
	t.Helper()
	_, err := zkclient.ReadFiles(d.write(t))
	wantError(t, err, text)
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

func wantPaths(t *testing.T, tree *zkclient.Tree, want string) {
	t.Helper()
	got := strings.Join(slices.Sorted(maps.Keys(tree.Nodes)), " ")
	if got != want {
		t.Errorf("the tree has %s, want %s", got, want)
	}
}

func wantNodes(t *testing.T, tree *zkclient.Tree, want map[string]zkclient.Node) {
	t.Helper()
	for path, n := range want {
		if !reflect.DeepEqual(tree.Nodes[path], n) {
			t.Errorf("%s is %+v, want %+v", path, tree.Nodes[path], n)
		}
	}
}

func TestSnapshotKeepsEveryKindOfZnode(t *testing.T) {
	const ofServer255 = -1<<56 | 1<<40 // begins like a TTL, but has a kind that is not 0
	files := dataDir{"snapshot.1": snapshot(
		saved("/private", privateACL, 0),
		saved("/ephemeral", openACL, ann),
		saved("/server255", openACL, ofServer255),
		saved("/container", openACL, math.MinInt64),
		saved("/ttl", openACL, -1<<56|9000),
		saved("/late/child", openACL, 0),
		saved("/late", openACL, 0),
	)}.read(t)
	tree, data := files.Tree(), []byte("saved")
	wantNodes(t, tree, map[string]zkclient.Node{
		"/":          {Data: data, Stat: savedStat, Children: 6},
		"/private":   {Data: data, Stat: savedStat, ACL: private},
		"/ephemeral": {Data: data, Stat: savedStat, Ephemeral: true, Session: ann},
		"/server255": {Data: data, Stat: savedStat, Ephemeral: true, Session: ofServer255},
		"/container": {Data: data, Stat: savedStat, Container: true},
		"/ttl":       {Data: data, Stat: savedStat, TTL: 9000},
		"/late":      {Data: data, Stat: savedStat, Children: 1},
	})
	if tree.Zxid != savedStat.Pzxid || !maps.Equal(tree.Sessions, map[int64]int32{ann: 6000}) {
		t.Errorf("zxid %d, sessions %v", tree.Zxid, tree.Sessions)
	}
	names, _, code := files.Children("/late")
	if code != jute.OK || !slices.Equal(names, []string{"child"}) {
		t.Errorf("children: %v %v", code, names)
	}
	_, nodeCode := files.Node("/none")
	_, _, childrenCode := files.Children("/none")
	if nodeCode != jute.NoNode || childrenCode != jute.NoNode {
		t.Errorf("a missing znode: %v and %v", nodeCode, childrenCode)
	}
}

func TestLogIsReplayedOverTheSnapshot(t *testing.T) {
	tree := dataDir{
		"snapshot.a": snapshot(saved("/a", laterACL, 0), saved("/of-ann", openACL, ann), saved("/also-of-ann", openACL, ann)),
		"log.9": txnLog(9,
			create("/before-the-snapshot"),
			create("/at-the-snapshot"),
			txn{bob, opCreateSession, encode(8000)},
			txn{bob, jute.OpCreate2, encode("/a/ephemeral", "e", private, true, 5)},
			txn{bob, jute.OpContainer, encode("/a/container", "c", jute.OpenACL, 6)},
			txn{bob, jute.OpCreateTTL, encode("/a/ttl", "t", jute.OpenACL, 7, int64(9000))},
			txn{bob, jute.OpCreate, encode("/a/of-an-old-server", "o", jute.OpenACL, false, -1)},
			txn{bob, jute.OpSetData, encode("/a", "changed", 20)},
			txn{bob, jute.OpSetACL, encode("/a", private, 21)},
			txn{ann, jute.OpClose, nil},
		),
	}.read(t).Tree()
	wantPaths(t, tree, "/ /a /a/container /a/ephemeral /a/of-an-old-server /a/ttl")
	createdAt := func(zxid int64) zkclient.Stat {
		return zkclient.Stat{Czxid: zxid, Mzxid: zxid, Pzxid: zxid, Ctime: logTime + zxid, Mtime: logTime + zxid}
	}
	wantNodes(t, tree, map[string]zkclient.Node{
		"/a/ephemeral": {Data: []byte("e"), Stat: createdAt(12), ACL: private, Ephemeral: true, Session: bob},
		"/a/container": {Data: []byte("c"), Stat: createdAt(13), Container: true},
		"/a/ttl":       {Data: []byte("t"), Stat: createdAt(14), TTL: 9000},

		"/a/of-an-old-server": {Data: []byte("o"), Stat: createdAt(15)},
		"/a": {
			Data: []byte("changed"), ACL: private, Creates: 8, Children: 4,
			Stat: zkclient.Stat{Czxid: 1, Mzxid: 16, Pzxid: 15, Ctime: 4, Mtime: logTime + 16, Version: 20, Aversion: 21},
		},
	})
	if root := tree.Nodes["/"]; root.Children != 1 || root.Pzxid != 18 {
		t.Errorf("after the session has closed, the root is %+v", root)
	}
	if tree.Zxid != 18 || !maps.Equal(tree.Sessions, map[int64]int32{bob: 8000}) {
		t.Errorf("zxid %d, sessions %v", tree.Zxid, tree.Sessions)
	}
}

func TestReplayOfConflictingAndFailedTransactions(t *testing.T) {
	failure := txn{op: jute.OpError, body: encode(int(jute.NoNode))}
	for name, c := range map[string]struct {
		txn  txn
		want string
	}{
		"multi":                 {multi(create("/b"), remove("/a")), "/ /b"},
		"failed multi":          {multi(create("/b"), remove("/a"), failure), "/ /a"},
		"create without parent": {create("/none/b"), "/ /a"},
		"delete of no znode":    {remove("/none"), "/ /a"},
		"delete of the root":    {remove("/"), "/ /a"},
		"setData of no znode":   {txn{ann, jute.OpSetData, encode("/none", "", 1)}, "/ /a"},
		"setACL of no znode":    {txn{ann, jute.OpSetACL, encode("/none", private, 1)}, "/ /a"},
	} {
		t.Run(name, func(t *testing.T) {
			files := dataDir{"snapshot.1": snapshot(saved("/a", openACL, 0)), "log.2": txnLog(2, c.txn)}.read(t)
			wantPaths(t, files.Tree(), c.want)
		})
	}
}

func TestACLThatNoFileHasIsNotTakenForOpen(t *testing.T) {
	dataDir{"snapshot.1": snapshot(saved("/a", laterACL, 0))}.wantError(t, "the ACL of /a")
}

func gzipped(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(b)
	err = errors.Join(err, w.Close())
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestFilesAreFoundInEveryLayout(t *testing.T) {
	saved, log := snapshot(saved("/a", openACL, 0)), txnLog(2, create("/b"))
	padded := append(slices.Clone(log), make([]byte, 1<<20)...)
	large := txnLog(2, txn{ann, jute.OpCreate, encode("/b", strings.Repeat("x", 600<<10), jute.OpenACL, false, 1)})
	for name, dirs := range map[string][]dataDir{
		"version-2":         {{"version-2/snapshot.1": saved, "version-2/log.2": log}},
		"separate log":      {{"snapshot.1": saved}, {"log.2": log}},
		"gzip":              {{"snapshot.1.gz": gzipped(t, saved), "log.2": log}},
		"snappy":            {{"snapshot.1.snappy": xerial.Encode(nil, saved), "log.2": log}},
		"no snapshot":       {{"log.1": txnLog(1, create("/a"), create("/b"))}},
		"other files":       {{"snapshot.1": saved, "log.2": log, "version-2": nil, "ff": []byte("x"), "log.ffx": []byte("x"), "snapshot.tmp": snapshot()}},
		"preallocated log":  {{"snapshot.1": saved, "log.2": padded}},
		"large log":         {{"snapshot.1": saved, "log.2": large}},
		"new empty log":     {{"snapshot.1": saved, "log.2": log, "log.3": make([]byte, 100)}},
		"older corrupt log": {{"snapshot.1": saved, "log.1": []byte("not needed"), "log.2": log}},
		"older snapshot":    {{"snapshot.0": snapshot(), "snapshot.1": saved, "log.2": log}},
	} {
		t.Run(name, func(t *testing.T) {
			var paths []string
			for _, d := range dirs {
				paths = append(paths, d.write(t))
			}
			files, err := zkclient.ReadFiles(paths...)
			if err != nil {
				t.Fatal(err)
			}
			wantPaths(t, files.Tree(), "/ /a /b")
		})
	}
}

func TestCorruptSnapshotIsNeverUsed(t *testing.T) {
	whole := snapshot(saved("/a", privateACL, 0))
	for size := range len(whole) {
		want := "truncated record"
		switch {
		case size < 4:
			want = "not a snapshot"
		case size >= len(whole)-8:
			want = "checksum mismatch"
		}
		_, err := zkclient.ReadFiles(dataDir{"snapshot.1": whole[:size]}.write(t))
		if !errors.Is(err, jute.ErrLength) {
			wantError(t, err, want)
		}
	}
	altered := bytes.Replace(whole, []byte("/a"), []byte("/x"), 1)
	dataDir{"snapshot.1": altered}.wantError(t, "checksum mismatch")
	dataDir{"snapshot.1": txnLog(1)}.wantError(t, "not a snapshot")
	dataDir{"snapshot.1.gz": whole}.wantError(t, gzip.ErrHeader.Error())

	files := dataDir{"snapshot.0": snapshot(), "snapshot.1": altered, "log.1": txnLog(1, create("/a"))}.read(t)
	wantPaths(t, files.Tree(), "/ /a")
}

// A server that dies while it appends has not acknowledged the transaction.
func TestTornLastEntryIsIgnored(t *testing.T) {
	first, both := txnLog(1, create("/a")), txnLog(1, create("/a"), create("/B"))
	for size := len(first); size < len(both)-1; size++ {
		wantPaths(t, dataDir{"log.1": both[:size]}.read(t).Tree(), "/ /a")
	}
}

func TestUndecodableLogIsAnError(t *testing.T) {
	dataDir{"log.1": snapshot()}.wantError(t, "not a transaction log")
	dataDir{"log.1": []byte("ZK")}.wantError(t, "not a transaction log")
	dataDir{"log.1": append(txnLog(1), logEntry([]byte("short header"))...)}.wantError(t, "the entry at byte 16")
	truncated := func(x txn) txn {
		x.body = x.body[:len(x.body)-1]
		return x
	}
	for _, x := range []txn{
		truncated(create("/a")),
		truncated(multi(create("/a"))),
		multi(truncated(create("/a"))),
		{ann, opCreateSession, nil},
	} {
		dataDir{"log.1": txnLog(1, x)}.wantError(t, "the entry at byte 16")
	}
}

func TestUnreadableFileIsAnError(t *testing.T) {
	dataDir{"myid": nil}.wantError(t, "has neither snapshot.* nor log.*")

	_, err := zkclient.ReadFiles(dataDir{"snapshot.0": snapshot()}.write(t), filepath.Join(t.TempDir(), "none"))
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing dataLogDir: %v", err)
	}
	for _, name := range []string{"snapshot.1", "log.1"} {
		dir := t.TempDir()
		err := os.Symlink("none", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		_, err = zkclient.ReadFiles(dir)
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
