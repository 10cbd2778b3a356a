package mirror

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestLifeOfAKey(t *testing.T) {
	ctx, now := t.Context(), time.Now()
	var reachable *Keyring
	newRing := func() *Keyring {
		return &Keyring{Dir: filepath.Join(t.TempDir(), "keys"), Share: func(_ context.Context, key []byte) error { return reachable.Store(key) },
			Fetch: func(_ context.Context, id string) []byte { return reachable.Key(id) }}
	}
	leader, voter, joined := newRing(), newRing(), newRing()
	reachable = voter
	sealed, err := leader.Seal(ctx, "hunter2")
	if err != nil || strings.Contains(string(sealed), "hunter2") {
		t.Fatal(string(sealed), err)
	}
	expect := func(when string, r *Keyring, want state.Secret) {
		t.Helper()
		if got, err := r.Open(ctx, sealed); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v", when, string(got), err)
		}
	}
	maintain := func(after time.Duration, mirrors ...*state.Mirror) {
		t.Helper()
		now = now.Add(after)
		if err := joined.Maintain(ctx, mirrors, now); err != nil {
			t.Fatal(err)
		}
	}
	id, _ := split(sealed)
	if err := os.WriteFile(filepath.Join(leader.Dir, id), make([]byte, keySize), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("with a corrupt key file", leader, "hunter2")

	m := &state.Mirror{Credentials: sealed}
	maintain(0, m)
	reachable = newRing()
	expect("with only the metadata", newRing(), "")
	maintain(0)
	maintain(time.Hour, m)
	expect("after all earlier nodes have left", joined, "hunter2")
	maintain(time.Hour)
	maintain(unusedFor - time.Second)
	expect("while the commit may be under way", joined, "hunter2")
	maintain(time.Second)
	expect("after the mirror was deleted", joined, "")

	leader.Share = func(context.Context, []byte) error { return errors.New("no quorum") }
	if _, err := leader.Seal(ctx, "hunter2"); err == nil {
		t.Error("Seal succeeded although the key was not replicated")
	}
}
