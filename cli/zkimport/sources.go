package zkimport

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// ErrLogin reports that a server rejected the credentials. Retrying would not help.
var ErrLogin = zkclient.ErrLogin

// Proof is a scheme and credential for addauth.
type Proof = jute.AuthRequest

// Servers holds the connection settings of an ensemble.
type Servers zkclient.Servers

func (s *Servers) at(path string) string { return (*zkclient.Servers)(s).At(path) }

// ensemble adapts a client to Source.
type ensemble struct {
	Servers
	client *zkclient.Ensemble
}

func newEnsemble(s Servers, first int, onEvent func(jute.Event)) *ensemble {
	return &ensemble{s, zkclient.NewEnsemble(zkclient.Servers(s), first, onEvent)}
}

func (e *ensemble) sync(ctx context.Context) error { return e.client.Sync(ctx) }

func (e *ensemble) node(ctx context.Context, path string) (Node, jute.Code, error) {
	n, code, err := e.client.Node(ctx, path)
	return nodeOf(n), code, err
}

func (e *ensemble) children(ctx context.Context, path string) ([]string, int32, jute.Code, error) {
	return e.client.Children(ctx, path)
}

func nodeOf(n zkclient.Node) Node {
	return Node{
		Data:      n.Data,
		ACL:       n.ACL,
		Creates:   n.Creates,
		Children:  n.Children,
		Ephemeral: n.Ephemeral,
		Container: n.Container,
		TTL:       n.TTL,
		czxid:     n.Czxid,
	}
}

// Files is the tree in the files of a stopped ZooKeeper 3.4 to 3.9.
type Files struct {
	Snapshot string // snapshot file; empty if there is none
	Zxid     int64  // of the last change
	Logs     int    // number of transaction log files

	tree zkclient.Files
}

var _ Source = (*Files)(nil)

// ReadFiles reads ZooKeeper's dataDir, and its dataLogDir if it has one.
func ReadFiles(dirs ...string) (*Files, error) {
	f, err := zkclient.ReadFiles(dirs...)
	if err != nil {
		return nil, err
	}
	return &Files{f.Snapshot, f.Zxid, f.Logs, *f}, nil
}

func (f *Files) sync(context.Context) error { return nil }

func (f *Files) at(path string) string { return path }

func (f *Files) node(_ context.Context, path string) (Node, jute.Code, error) {
	n, code := f.tree.Node(path)
	return nodeOf(n), code, nil
}

func (f *Files) children(_ context.Context, path string) ([]string, int32, jute.Code, error) {
	names, creates, code := f.tree.Children(path)
	return names, creates, code, nil
}
