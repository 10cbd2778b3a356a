package zkcompat_test

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/zkcompat"
)

// These tests run unmodified ZooKeeper clients against a server without Kafka brokers.

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args[len(cmd.Args)-min(len(cmd.Args), 12):], " "), err, out)
	}
	return string(out)
}

// go-zookeeper/zk is the successor of samuel/go-zookeeper, which kazoo-go uses.
func TestGoClient(t *testing.T) {
	f := newFakeLog(t, 1)
	var addrs []string
	for range 2 {
		_, addr := serve(t, f.node(t, time.Millisecond).b, func(c *zkcompat.Config) {})
		addrs = append(addrs, addr)
	}
	dial := func() (*zk.Conn, <-chan zk.Event) {
		c, events, err := zk.Connect(addrs, 40*time.Second, zk.WithLogInfo(false), zk.WithLogger(quiet{}))
		if err != nil {
			t.Fatal(err)
		}
		return c, events
	}
	a, _ := dial()
	defer a.Close()
	b, _ := dial()
	defer b.Close()
	acl := zk.WorldACL(zk.PermAll)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(a.Create("/consumers/g", nil, 0, acl))
	must(a.Create("/consumers/g/ids", nil, 0, acl))
	must(b.Sync("/"))
	_, _, ch, err := b.ChildrenW("/consumers/g/ids")
	must(nil, err)
	must(a.Create("/consumers/g/ids/c", []byte("x"), zk.FlagEphemeral, acl))
	if e := <-ch; e.Type != zk.EventNodeChildrenChanged {
		t.Fatal(e)
	}
	data, st, err := b.Get("/consumers/g/ids/c")
	if err != nil || string(data) != "x" || st.EphemeralOwner != a.SessionID() {
		t.Fatal(string(data), st, err)
	}
	if _, err := b.Set("/consumers/g/ids/c", nil, 7); err != zk.ErrBadVersion {
		t.Fatal(err)
	}
	if err := b.Delete("/consumers/g/ids", -1); err != zk.ErrNotEmpty {
		t.Fatal(err)
	}
	_, _, gone, err := b.ExistsW("/consumers/g/ids/c")
	must(nil, err)
	a.Close()
	if e := <-gone; e.Type != zk.EventNodeDeleted {
		t.Fatal(e)
	}
	must(b.Sync("/"))
	if p, err := b.CreateProtectedEphemeralSequential("/consumers/g/lock-", nil, acl); err != nil || !strings.HasSuffix(p, "lock-0000000001") {
		t.Fatal(p, err)
	}
}

type quiet struct{}

func (quiet) Printf(string, ...any) {}
