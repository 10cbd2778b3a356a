package kafkameta

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// This file is part of Rollback.Write, which a writer carries out. The marker is the znode at rollbackPath, which
// Write stores last to show that the rollback is complete.
//
// An application may have given a znode an ACL that does not admit the writer, which must still create its
// children and raise its counter. Such an ACL is first written with one more entry, the key: a digest identity
// that only the writer has. The znode is thus never open to others. Once everything is written, the marker
// says so, and the keys are removed.

const allPermissions = 31

// newlyProtected lists the znodes that have a restrictive ACL which barnabas may have set.
func (r *Rollback) newlyProtected() (paths []string) {
	for at, n := range r.Znodes {
		if r.isNewlyProtected(n) {
			paths = append(paths, at)
		}
	}
	return paths
}

func (r *Rollback) isNewlyProtected(n zkclient.Node) bool {
	mayHaveNewACL := n.Czxid >= r.FirstZxid || n.Aversion > 0
	return len(n.ACL) > 0 && mayHaveNewACL
}

// connect does without the key if no znode needs it, or if ZooKeeper has no digest provider. The ACLs must
// then admit the operator's credentials.
func (w *writer) connect(ctx context.Context, servers zkclient.Servers) {
	if len(w.newlyProtected()) > 0 {
		withKey := servers
		withKey.Auth = append(slices.Clone(servers.Auth), w.useKey(cmp.Or(w.Secret, rand.Text())))
		w.zk = zkclient.NewEnsemble(withKey, 0, nil)
		err := w.zk.Sync(ctx) // the next request reports any other error
		if !errors.Is(err, zkclient.ErrLogin) {
			return
		}
		w.zk.Close()
		w.key = nil
	}
	w.zk = zkclient.NewEnsemble(servers, 0, nil)
}

// useKey returns the credential of the key.
func (w *writer) useKey(secret string) jute.AuthRequest {
	const user = "barnabas-rollback"
	login := []byte(user + ":" + secret)
	sum := sha1.Sum(login) // as ZooKeeper's DigestAuthenticationProvider does
	w.key = []jute.ACL{{Perms: allPermissions, Scheme: "digest", ID: user + ":" + base64.StdEncoding.EncodeToString(sum[:])}}
	return jute.AuthRequest{Scheme: "digest", Auth: login}
}

// withKey returns the ACL that a znode has until removeKeys.
func (w *writer) withKey(n zkclient.Node) []jute.ACL {
	if !w.isNewlyProtected(n) {
		return n.ACL
	}
	return slices.Concat(n.ACL, w.key)
}

func (w *writer) withoutKey(list []jute.ACL) []jute.ACL {
	return slices.DeleteFunc(slices.Clone(list), func(a jute.ACL) bool { return slices.Contains(w.key, a) })
}

// writtenMarker is the marker's data while only the keys remain to be removed. It is the same JSON value.
func (w *writer) writtenMarker() []byte {
	return append(slices.Clone(w.Znodes[w.Chroot+rollbackPath].Data), '\n')
}

// markWritten stores writtenMarker at rollbackPath, so that a repeated Write only removes the keys. Once some
// are gone, it could no longer read those znodes.
func (w *writer) markWritten(ctx context.Context) (err error) {
	if w.key == nil {
		return nil
	}
	at, marker := w.Chroot+rollbackPath, zkclient.Node{Data: w.writtenMarker()}
	if _, exists := w.found[at]; exists {
		_, err = w.call(ctx, "write", at, jute.OpSetData, &jute.SetDataRequest{Path: at, Data: marker.Data, Version: -1})
	} else {
		err = w.create(ctx, at, marker)
	}
	w.found[at] = marker
	return err
}

// removeKeys needs no order, because ZooKeeper's ACLs are not inherited.
func (w *writer) removeKeys(ctx context.Context) error {
	return zkclient.Each(ctx, w.newlyProtected(), func(ctx context.Context, at string) error {
		n, _, err := w.zk.Node(ctx, at) // a znode that is gone or unreadable has no key
		final := w.withoutKey(n.ACL)
		if err != nil || len(final) == len(n.ACL) {
			return err
		}
		_, err = w.call(ctx, "set the ACL of", at, jute.OpSetACL, &jute.SetACLRequest{Path: at, ACL: final, Version: -1}, jute.NoNode, jute.NoAuth)
		return err
	})
}

// NeedsCredentials lists the applications' znodes that Write must change although their ACL in the adopted
// ensemble does not admit everyone.
func (r *Rollback) NeedsCredentials(source *Cluster) (paths []string) {
	everything := jute.OpenACL[0]
	for _, at := range sortedKeys(r.Znodes) {
		n := r.Znodes[at]
		inside, own := r.kafkaPath(at)
		if !below(at, r.Chroot) {
			inside = at
		}
		old, had := source.Znodes[inside]
		wasProtected := had && len(old.ACL) > 0 && !slices.Contains(old.ACL, everything)
		hasChanged := n.Mzxid >= r.FirstZxid || n.Creates != old.Creates || n.Aversion != old.Aversion
		if !own && wasProtected && hasChanged {
			paths = append(paths, at)
		}
	}
	return paths
}
