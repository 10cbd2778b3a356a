//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package zkclient

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// describe returns the compared attributes of each znode, by path.
func (f *Files) describe() map[string]string {
	all := map[string]string{}
	for path, n := range f.nodes {
		if !strings.HasPrefix(path, "/zookeeper") {
			all[path] = fmt.Sprintf("%q null %v, %v, %d child creations, %d children, ephemeral %v, container %v, %d ms", n.Data, n.Data == nil, n.ACL, n.Creates, len(n.names),
				n.Ephemeral, n.Container, n.TTL)
		}
	}
	return all
}

// A killed ZooKeeper's tree can be read from its newest snapshot, compressed or not, or from the
// log alone. A truncated snapshot and a torn last log entry are skipped. A corrupt earlier entry is
// an error.
func TestFiles(t *testing.T) {
	t.Parallel()
	for _, compression := range []string{"", "gz", "snappy"} {
		t.Run("snapshots "+compression, func(t *testing.T) {
			t.Parallel()
			server := reference.ZooKeeper(t, "extendedTypesEnabled=true", "snapCount=10", "snapshot.compression.method="+compression)
			conn, _, err := zk.Connect([]string{server.Addr}, 20*time.Second, zk.WithLogInfo(false), zk.WithLogger(discardLogger{}))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			open := zk.WorldACL(zk.PermAll)
			must := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			testtool.Eventually(t, 2*time.Minute, func() error { _, err := conn.Sync("/"); return err })
			must(conn.Create("/q", []byte("first"), 0, open))
			must(conn.CreateContainer("/c", nil, zk.FlagContainer, open))
			must(conn.CreateTTL("/t", []byte{}, zk.FlagTTL, open, time.Hour))
			must(conn.Create("/e", nil, zk.FlagEphemeral, open))
			must(conn.Create("/restricted", nil, 0, zk.DigestACL(zk.PermAll, "a", "b")))
			for i := range 40 {
				created, err := conn.Create("/q/n-", fmt.Append(nil, i), zk.FlagSequence, open)
				must(created, err)
				if i%2 == 0 {
					must(nil, conn.Delete(created, 0))
				}
			}
			must(conn.Multi(&zk.CreateRequest{Path: "/c/m", Data: []byte("m"), Acl: open}, &zk.SetDataRequest{Path: "/q", Data: []byte("second"), Version: -1}))
			_, _ = conn.Multi(&zk.CreateRequest{Path: "/never", Acl: open}, &zk.DeleteRequest{Path: "/none", Version: -1})
			must(conn.SetACL("/c/m", zk.WorldACL(zk.PermRead), -1))
			testtool.Eventually(t, 2*time.Minute, func() error { // ZooKeeper skips a snapshot while another is in progress
				must(conn.Create("/pad-", nil, zk.FlagSequence, open))
				if snaps, err := find([]string{filepath.Join(server.Dir, "data")}, "snapshot"); err != nil || len(snaps) < 3 {
					return fmt.Errorf("%d snapshots, %v", len(snaps), err)
				}
				return nil
			})
			servers := Servers{Addrs: []string{server.Addr}, Dial: Dial}
			readLive := func() (*Tree, error) {
				e := NewEnsemble(servers, 0, nil)
				t.Cleanup(e.Close) // not earlier: the log must end with /last
				return e.Tree(t.Context())
			}
			live, err := readLive()
			if err != nil || !slices.Equal(live.Unreadable, []string{"/restricted"}) {
				t.Fatalf("without credentials: %+v, %v", live, err)
			}
			servers.Auth = []jute.AuthRequest{{Scheme: "digest", Auth: []byte("a:b")}}
			live, err = readLive()
			must(nil, err)
			must(conn.Create("/last", nil, 0, open))
			session := conn.SessionID()
			server.Kill()

			dir := filepath.Join(server.Dir, "data")
			read := func() map[string]string {
				t.Helper()
				f, err := ReadFiles(dir)
				must(nil, err)
				stored := f.Tree()
				if owner := stored.Nodes["/e"].Session; owner != session || stored.Sessions[owner] != 20000 {
					t.Errorf("/e belongs to %d of the sessions %v, want %d", owner, stored.Sessions, session)
				}
				for path, want := range live.Nodes {
					if got := stored.Nodes[path]; path != "/" && !strings.HasPrefix(path, "/zookeeper") && got.Stat != want.Stat {
						t.Errorf("%s has %+v in the files and %+v on the server", path, got.Stat, want.Stat)
					}
				}
				return f.describe()
			}
			all := read()
			checkRecovered := func(source string, got map[string]string) {
				t.Helper()
				for path, want := range all {
					if got[path] != want {
						t.Errorf("from %s, %s is %s, want %s", source, path, got[path], want)
					}
				}
				if len(got) != len(all) {
					t.Errorf("from %s, read %d znodes, want %d", source, len(got), len(all))
				}
			}
			openACL := jute.OpenACL
			for path, want := range map[string]string{
				"/q":              fmt.Sprintf(`"second" null false, %v, 40 child creations, 20 children, ephemeral false, container false, 0 ms`, openACL),
				"/q/n-0000000038": "", // deleted
				"/c":              fmt.Sprintf(`"" null true, %v, 1 child creations, 1 children, ephemeral false, container true, 0 ms`, openACL),
				"/t":              fmt.Sprintf(`"" null false, %v, 0 child creations, 0 children, ephemeral false, container false, 3600000 ms`, openACL),
				"/e":              fmt.Sprintf(`"" null true, %v, 0 child creations, 0 children, ephemeral true, container false, 0 ms`, openACL),
				"/c/m":            `"m" null false, [{1 world anyone}], 0 child creations, 0 children, ephemeral false, container false, 0 ms`,
				"/never":          "",
			} {
				if got := strings.Replace(all[path], "[]", fmt.Sprint(openACL), 1); got != want { // the open ACL may be stored as empty
					t.Errorf("%s is %s, want %s", path, got, want)
				}
			}

			snaps, err := find([]string{dir}, "snapshot")
			must(nil, err)
			logs, err := find([]string{dir}, "log")
			must(nil, err)
			if len(snaps) < 3 || len(logs) < 2 {
				t.Fatalf("too few files for this test: snapshots %v, logs %v", snaps, logs)
			}
			if _, ext, _ := strings.Cut(filepath.Base(snaps[1].name), "."); compression != "" && !strings.HasSuffix(ext, "."+compression) {
				t.Errorf("%s is not compressed", snaps[1].name)
			}
			newest := snaps[len(snaps)-1].name
			b, err := os.ReadFile(newest)
			must(nil, err)
			must(nil, os.WriteFile(newest, b[:len(b)*2/3], 0o600))
			checkRecovered("the snapshot before the torn one", read())
			for _, s := range snaps[1:] {
				must(nil, os.Remove(s.name))
			}
			checkRecovered("the log alone", read())

			last := logs[len(logs)-1].name
			b, err = os.ReadFile(last)
			must(nil, err)
			b = bytes.TrimRight(b, "\x00")
			for _, torn := range [][]byte{b[:len(b)-3], append(slices.Clone(b[:len(b)-3]), make([]byte, 100)...)} {
				must(nil, os.WriteFile(last, torn, 0o600))
				got := read()
				if got["/last"] != "" {
					t.Error("the torn entry was applied")
				}
				got["/last"], got["/"] = all["/last"], all["/"]
				checkRecovered("a log with a torn last entry", got)
			}
			b, err = os.ReadFile(logs[0].name)
			must(nil, err)
			b[50] ^= 1
			must(nil, os.WriteFile(logs[0].name, b, 0o600))
			if _, err := ReadFiles(dir); err == nil || !strings.Contains(err.Error(), "corrupt") {
				t.Errorf("a corrupt log was not rejected: %v", err)
			}
		})
	}
}
