package mirroring

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
	"github.com/barnabas-mq/barnabas/server/node/peers"
	"github.com/barnabas-mq/barnabas/transfer/mirror"
)

const (
	methodStoreMirrorKey = "mirror.key.store" // a key, which the callee makes durable
	methodFetchMirrorKey = "mirror.key.fetch" // a key's ID; returns the key, or nothing

	mirrorKeyInterval = 2 * time.Second
	mirrorKeyTimeout  = 10 * time.Second
)

// KeysDeps holds the dependencies of Keys.
type KeysDeps struct {
	Config  config.Config
	Log     *slog.Logger
	Dir     *datadir.Dir
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Life    *lifecycle.State
}

// Keys distributes the keys that encrypt the credentials of mirrors.
type Keys struct {
	KeysDeps
	ring *mirror.Keyring
}

// NewKeys registers RPC handlers, so it must be called before the cluster port starts.
func NewKeys(d KeysDeps) *Keys {
	mk := &Keys{KeysDeps: d}
	mk.ring = &mirror.Keyring{FS: mk.Dir.FS, Dir: filepath.Join(mk.Dir.Path, "mirror-keys"), Share: mk.share, Fetch: mk.fetch}
	forMembers := func(method string, handle func(payload []byte) ([]byte, error)) {
		mk.Cluster.Handle(method, func(_ context.Context, p peer.Peer, payload []byte) ([]byte, error) {
			if !peers.IsMember(mk.Raft.View(), p.Directory) {
				return nil, errors.New("only registered nodes exchange the keys of mirrors")
			}
			return handle(payload)
		})
	}
	forMembers(methodStoreMirrorKey, func(key []byte) ([]byte, error) { return nil, mk.ring.Store(key) })
	forMembers(methodFetchMirrorKey, func(id []byte) ([]byte, error) { return mk.ring.Key(string(id)), nil })
	return mk
}

// OpenCredentials decrypts a mirror's stored credentials and resolves config provider references.
func (mk *Keys) OpenCredentials(ctx context.Context, stored state.Secret) (state.Secret, error) {
	return mirror.NewOpener(mk.ring, mk.Config.Providers)(ctx, stored)
}

// share returns when a majority of the voters has the key. The others fetch it later.
func (mk *Keys) share(ctx context.Context, key []byte) error {
	voters := slices.DeleteFunc(slices.Clone(mk.Raft.Members()), func(m raftmeta.Member) bool { return !m.Voter })
	var failure error
	stored := 0
	for _, err := range mk.callEach(ctx, voters, methodStoreMirrorKey, key) {
		if err != nil {
			failure = err
		} else if stored++; stored > len(voters)/2 {
			return nil
		}
	}
	return fmt.Errorf("only %d of %d voters stored it (%w): see `barnabas cluster doctor`", stored, len(voters), failure)
}

func (mk *Keys) fetch(ctx context.Context, id string) []byte {
	for key := range mk.callEach(ctx, mk.Raft.Members(), methodFetchMirrorKey, []byte(id)) {
		if len(key) > 0 {
			return key
		}
	}
	return nil
}

// callEach calls members concurrently and yields their responses as they arrive.
func (mk *Keys) callEach(ctx context.Context, members []raftmeta.Member, method string, payload []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		type response struct {
			body []byte
			err  error
		}
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithTimeout(ctx, mirrorKeyTimeout)
		defer cancel()
		responses := make(chan response, len(members))
		for _, m := range members {
			calls.Go(func() {
				body, err := mk.Cluster.Call(ctx, peer.ToDirectory(m.ID), method, payload)
				responses <- response{body, err}
			})
		}
		for range members {
			if r := <-responses; !yield(r.body, r.err) {
				return
			}
		}
	}
}

// Maintain gives this node every key in use, so that keys outlast the nodes that first had them.
func (mk *Keys) Maintain(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-mk.Life.Registered: // an older view may lack a mirror whose key is here
	}
	for failing := false; ; {
		err := mk.ring.Maintain(ctx, mk.Raft.View().Mirrors(), time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			mk.Log.Warn("failed to update the keys of mirror credentials; retrying", "error", err)
		}
		failing = err != nil
		if !clock.Sleep(ctx, mirrorKeyInterval) {
			return nil
		}
	}
}
