package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/mirror"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	methodStoreMirrorKey = "mirror.key.store" // a key, which the callee makes durable
	methodFetchMirrorKey = "mirror.key.fetch" // a key's ID; returns the key, or nothing

	mirrorKeyInterval = 2 * time.Second
	mirrorKeyTimeout  = 10 * time.Second
)

// assembleMirrorKeys sets up the keys that encrypt the credentials of mirrors.
func (n *node) assembleMirrorKeys() {
	n.mirrorKeys = &mirror.Keyring{Dir: filepath.Join(n.dir.path, "mirror-keys"), Share: n.shareMirrorKey, Fetch: n.fetchMirrorKey}
	forMembers := func(method string, handle func(payload []byte) ([]byte, error)) {
		n.cluster.Handle(method, func(_ context.Context, p cluster.Peer, payload []byte) ([]byte, error) {
			if !isMember(n.raft.View(), p.Directory) {
				return nil, errors.New("only registered nodes exchange the keys of mirrors")
			}
			return handle(payload)
		})
	}
	forMembers(methodStoreMirrorKey, func(key []byte) ([]byte, error) { return nil, n.mirrorKeys.Store(key) })
	forMembers(methodFetchMirrorKey, func(id []byte) ([]byte, error) { return n.mirrorKeys.Key(string(id)), nil })
}

func (n *node) openMirrorCredentials(ctx context.Context, stored state.Secret) (state.Secret, error) {
	return mirror.NewOpener(n.mirrorKeys, n.cfg.Providers)(ctx, stored)
}

// shareMirrorKey returns when a majority of the voters has the key. The others fetch it later.
func (n *node) shareMirrorKey(ctx context.Context, key []byte) error {
	voters := slices.DeleteFunc(slices.Clone(n.raft.Members()), func(m raftmeta.Member) bool { return !m.Voter })
	var failure error
	stored := 0
	for _, err := range n.callEach(ctx, voters, methodStoreMirrorKey, key) {
		if err != nil {
			failure = err
		} else if stored++; stored > len(voters)/2 {
			return nil
		}
	}
	return fmt.Errorf("only %d of %d voters stored it (%w): see `barnabas cluster doctor`", stored, len(voters), failure)
}

func (n *node) fetchMirrorKey(ctx context.Context, id string) []byte {
	for key := range n.callEach(ctx, n.raft.Members(), methodFetchMirrorKey, []byte(id)) {
		if len(key) > 0 {
			return key
		}
	}
	return nil
}

// callEach calls members concurrently and yields their responses as they arrive.
func (n *node) callEach(ctx context.Context, members []raftmeta.Member, method string, payload []byte) iter.Seq2[[]byte, error] {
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
				body, err := n.cluster.Call(ctx, cluster.ToDirectory(m.ID), method, payload)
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

// keepMirrorKeys gives this node every key in use, so that keys outlast the nodes that first had them.
func (n *node) keepMirrorKeys(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.registered: // an older view may lack a mirror whose key is here
	}
	for failing := false; ; {
		err := n.mirrorKeys.Maintain(ctx, n.raft.View().Mirrors(), time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			n.log.Warn("failed to update the keys of mirror credentials; retrying", "error", err)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(mirrorKeyInterval):
		}
	}
}
