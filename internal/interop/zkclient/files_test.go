package zkclient

import (
	"hash/adler32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// A Stat's cversion is twice the number of child creations minus the number of children. The
// creation count must be recovered even if that overflows.
func TestCreationCountFromStat(t *testing.T) {
	for _, creates := range []int32{0, 1, 2_000_000, 1 << 30, 1<<31 - 1} {
		for _, children := range []int32{0, 1, 7} {
			var n Node
			if n.stat(jute.Stat{Cversion: creates*2 - children, NumChildren: children}); n.Creates != creates {
				t.Errorf("%d creates and %d children are read as %d", creates, children, n.Creates)
			}
		}
	}
}

// Snapshots are fuzzy: one may contain a znode and its child, but not its ACL, while the following
// log creates all three.
func TestReplayOverFuzzySnapshot(t *testing.T) {
	f := newFiles()
	f.add("/a", &fileNode{names: map[string]bool{}, aclMissing: true})
	f.add("/a/b", &fileNode{names: map[string]bool{}})
	f.add("/a/never", &fileNode{names: map[string]bool{}})
	restricted := []jute.ACL{{Perms: 31, Scheme: "digest", ID: "a:b"}}
	write := func(op jute.Op, body []byte) {
		t.Helper()
		d := jute.NewDecoder(body)
		if err := f.change(op, &d, 7); err != nil {
			t.Fatal(err)
		}
	}
	create := func(path string) {
		t.Helper()
		b := jute.AppendACLs(jute.AppendBytes(jute.AppendString(nil, path), []byte("x")), restricted)
		write(jute.OpCreate, jute.AppendInt(jute.AppendBool(b, false), 1))
	}
	create("/a")
	create("/a/b")
	write(jute.OpDelete, jute.AppendString(nil, "/a/b"))
	write(jute.OpDelete, jute.AppendString(nil, "/a"))
	create("/a")
	create("/a/b")
	if a := f.nodes["/a"]; a == nil || a.aclMissing || !slices.Equal(a.ACL, restricted) || len(a.names) != 1 || !a.names["b"] || f.nodes["/a/b"] == nil || f.nodes["/a/never"] != nil {
		t.Errorf("after replay, /a is %+v in the tree %v", a, f.nodes)
	}
}

// logOf returns a transaction log of no-op entries, each of entrySize bytes.
func logOf(zxids ...int64) []byte {
	b := jute.AppendLong(jute.AppendInt(jute.AppendInt(nil, logMagic), 2), 0)
	for _, zxid := range zxids {
		entry := jute.AppendInt(jute.AppendLong(jute.AppendLong(make([]byte, 12), zxid), 0), int32(jute.OpError))
		b = append(jute.AppendBytes(jute.AppendLong(b, int64(adler32.Checksum(entry))), entry), 'B')
	}
	return append(b, make([]byte, 1000)...)
}

const entrySize = 45

// A gap in the transaction history is an error, because znodes would be lost silently.
func TestMissingTransactionsAreDetected(t *testing.T) {
	type files map[string][]byte
	read := func(all files) error {
		dir := t.TempDir()
		empty := jute.AppendString(append(jute.AppendInt(nil, snapMagic), make([]byte, 20)...), "/")
		all["snapshot.0"] = jute.AppendLong(empty, int64(adler32.Checksum(empty)))
		for name, b := range all {
			if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		_, err := ReadFiles(dir)
		return err
	}
	if err := read(files{"log.1": logOf(1, 2), "log.3": logOf(3), "log.200000001": logOf(2<<32 + 1), "snapshot.2": nil, "snapshot.300000000": nil}); err != nil {
		t.Errorf("complete logs of several epochs: %v", err)
	}
	for name, all := range map[string]files{
		"the first log":                  {"log.3": logOf(3)},
		"a log between others":           {"log.1": logOf(1, 2), "log.4": logOf(4)},
		"the first log of an epoch":      {"log.1": logOf(1, 2), "log.200000003": logOf(2<<32 + 3)},
		"the log before a torn snapshot": {"log.1": logOf(1, 2), "snapshot.5": nil},
	} {
		if read(all) == nil {
			t.Errorf("the absence of %s was not detected", name)
		}
	}
	for at := range entrySize - 1 {
		for _, bit := range []byte{0x01, 0x20, 0x80} {
			b := logOf(1, 2, 3)
			b[16+entrySize+at] ^= bit
			if read(files{"log.1": b}) == nil {
				t.Errorf("flipping bit %#x of byte %d of an entry silently dropped the later entries", bit, at)
			}
		}
	}
}
