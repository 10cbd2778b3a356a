package migrate

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

// contentsOf returns the files in a host's directories, other than locks.
func contentsOf(t *testing.T, h *Host) map[string]string {
	t.Helper()
	contents := map[string]string{}
	for _, d := range h.disks {
		noError(t, filepath.WalkDir(d.source, func(file string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() || e.Name() == lockFile {
				return err
			}
			data, err := os.ReadFile(file)
			contents[file] = string(data)
			return err
		}))
	}
	return contents
}

// expectRefusal checks that a command fails without changing any file.
func expectRefusal[T any](t *testing.T, h *Host, command func(context.Context) (T, error), refusal string) {
	t.Helper()
	before := contentsOf(t, h)
	_, err := command(t.Context())
	expectError(t, err, refusal)
	expectEqual(t, contentsOf(t, h), before)
}

func (h *Host) finishConfirmed(ctx context.Context) (*FinishReport, error) {
	return h.Finish(ctx, confirmed)
}

// openPort returns the address of a port that stands for a running server.
func openPort(t *testing.T) *net.TCPAddr {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	t.Cleanup(func() { l.Close() })
	return l.Addr().(*net.TCPAddr)
}

// withEnsemble makes the host broker 1001 of cluster c, whose ZooKeeper assigns it a-0.
func withEnsemble(t *testing.T, h *Host) *zktest.Server {
	z := &zktest.Server{Tree: &zkclient.Tree{Zxid: 1, Nodes: map[string]zkclient.Node{"/": {}}}}
	putZnode(z, "/cluster/id", `{"version":"1","id":"c"}`)
	putZnode(z, "/controller_epoch", "1")
	putZnode(z, "/brokers/topics/a", `{"version":1,"partitions":{"0":[1001]}}`)
	putZnode(z, "/brokers/topics/a/partitions/0/state", `{"leader":1001,"leader_epoch":0,"isr":[1001]}`)
	h.ZooKeeper = z.Servers()
	h.record.ClusterID = "c"
	h.record.Node = 1001
	noError(t, h.enter(h.record.Phase))
	return z
}

func putZnode(z *zktest.Server, at, data string) {
	z.Tree.Nodes[at] = zkclient.Node{Data: []byte(data)}
	for dir := path.Dir(at); dir != "/"; dir = path.Dir(dir) {
		z.Tree.Nodes[dir] = zkclient.Node{Data: z.Tree.Nodes[dir].Data}
	}
}

func registerRunningBroker(t *testing.T, z *zktest.Server) {
	putZnode(z, "/brokers/ids/2", fmt.Sprintf(`{"version":4,"endpoints":["PLAINTEXT://%v"]}`, openPort(t)))
}
