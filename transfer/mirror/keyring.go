package mirror

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file encrypts the credentials of mirrors for the metadata log.
//
// A value is one mirror's credentials. Each has its own random AES-256-GCM key. Keys are files on every node
// and travel only over the cluster port, the listener for RPCs between nodes. Deleting a key makes the copies of its
// value in old log segments and snapshots unreadable.

const (
	prefix  = "aes-gcm:" // followed by KEY-ID:BASE64
	keySize = 32
	// unusedFor is how long a key outlives its value. It also covers the time between a new key's
	// arrival and the commit of its value.
	unusedFor = 10 * time.Minute
)

// Keyring is one node's keys. It is safe for concurrent use.
type Keyring struct {
	FS  vfs.FS // default vfs.OS
	Dir string
	// Share stores a key on enough other nodes to survive the failures that the metadata survives.
	Share func(ctx context.Context, key []byte) error
	// Fetch returns a key from any other node, or nil.
	Fetch func(ctx context.Context, id string) []byte

	mu     sync.Mutex           // serializes changes of Dir
	unused map[string]time.Time // when Maintain first found each file unused
}

// isEncrypted reports whether a value is encrypted.
func isEncrypted(value state.Secret) bool { return strings.HasPrefix(string(value), prefix) }

func split(sealed state.Secret) (id, encoded string) {
	id, encoded, _ = strings.Cut(strings.TrimPrefix(string(sealed), prefix), ":")
	return id, encoded
}

// idOf returns a key's ID, which is also its file name. It is a digest, so it verifies the key too.
func idOf(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:16])
}

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal encrypts a value. When it returns, the key is durable.
func (r *Keyring) Seal(ctx context.Context, value state.Secret) (state.Secret, error) {
	key := make([]byte, keySize)
	_, _ = rand.Read(key) // never fails
	aead, err := newCipher(key)
	if err == nil {
		err = errors.Join(r.Store(key), r.Share(ctx, key))
	}
	if err != nil {
		return "", fmt.Errorf("cannot store the key for the credentials: %w", err)
	}
	return state.Secret(prefix + idOf(key) + ":" + base64.StdEncoding.EncodeToString(aead.Seal(nil, nil, []byte(value), nil))), nil
}

// Open decrypts a value, or returns it unchanged if it is not encrypted.
func (r *Keyring) Open(ctx context.Context, value state.Secret) (state.Secret, error) {
	if !isEncrypted(value) {
		return value, nil
	}
	id, encoded := split(value)
	key, err := r.obtain(ctx, id)
	if key == nil { // one that could not be stored is still usable
		return "", err
	}
	aead, err := newCipher(key)
	if err != nil {
		return "", err
	}
	data, err := base64.StdEncoding.DecodeString(encoded)
	if err == nil {
		data, err = aead.Open(nil, nil, data, nil)
	}
	return state.Secret(data), err
}

func (r *Keyring) files() vfs.FS { return cmp.Or(r.FS, vfs.OS()) }

// Key returns a key that this node has, or nil if its file is missing or corrupt.
func (r *Keyring) Key(id string) []byte {
	if key, err := vfs.ReadFile(r.files(), filepath.Join(r.Dir, filepath.Base(id))); err == nil && idOf(key) == id {
		return key
	}
	return nil
}

// obtain returns a key from this node, or else fetches it from another and stores it. If only the storing
// fails, it returns both the key and the error.
func (r *Keyring) obtain(ctx context.Context, id string) ([]byte, error) {
	if key := r.Key(id); key != nil {
		return key, nil
	}
	if key := r.Fetch(ctx, id); idOf(key) == id {
		return key, r.Store(key)
	}
	return nil, fmt.Errorf("no running node has the key %s", filepath.Join(filepath.Base(r.Dir), id))
}

// Store makes a key durable on this node.
func (r *Keyring) Store(key []byte) error {
	if len(key) != keySize {
		return errors.New("malformed key")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.files().Mkdir(r.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	file := filepath.Join(r.Dir, idOf(key))
	if err := vfs.WriteSecret(r.files(), file, key); err != nil {
		return err
	}
	return r.files().SyncDir(filepath.Dir(r.Dir))
}

// Maintain fetches the keys of the mirrors, and deletes those that none has used for unusedFor.
func (r *Keyring) Maintain(ctx context.Context, mirrors []*state.Mirror, now time.Time) (failure error) {
	used := map[string]bool{}
	for _, m := range mirrors {
		if id, _ := split(m.Credentials); isEncrypted(m.Credentials) {
			used[id] = true
			if _, err := r.obtain(ctx, id); err != nil {
				failure = errors.Join(failure, fmt.Errorf("mirror %s: %w", m.Name, err))
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	names, err := r.files().ReadDir(r.Dir)
	if !errors.Is(err, fs.ErrNotExist) {
		failure = errors.Join(failure, err)
	}
	unused := map[string]time.Time{}
	for _, name := range names {
		switch since, seen := r.unused[name]; {
		case used[name]:
		case !seen:
			unused[name] = now
		case now.Sub(since) < unusedFor:
			unused[name] = since
		default:
			failure = errors.Join(failure, r.files().Remove(filepath.Join(r.Dir, name)))
		}
	}
	r.unused = unused
	return failure
}
