package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func open(t *testing.T, url string, changes ...func(*objectstore.Store)) *Client {
	t.Helper()
	location, err := objectstore.ParseLocation(url)
	must(t, err)
	s := objectstore.Store{Location: location, Timeout: 5 * time.Minute, Credentials: objectstore.Static, AccessKeyID: s3test.AccessKey, SecretAccessKey: s3test.SecretKey}
	for _, change := range changes {
		change(&s)
	}
	c, err := Open(machine.Local(), s)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, class error, texts ...string) {
	t.Helper()
	if !errors.Is(err, class) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		t.Errorf("error = %v, want %q mentioning %q", err, class, texts)
	}
}

func wantObject(t *testing.T, s store.Store, key string, want []byte) {
	t.Helper()
	if got, err := s.Get(t.Context(), key); err != nil || !bytes.Equal(got, want) {
		t.Errorf("Get(%s) = %.20q (%d bytes), %v, want %.20q (%d bytes)", key, got, len(got), err, want, len(want))
	}
}

func wantKeys(t *testing.T, s store.Store, prefix string, want ...string) {
	t.Helper()
	objects, err := store.ListAll(t.Context(), s, prefix)
	var got []string
	for _, o := range objects {
		got = append(got, o.Key)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("List(%q) = %q, %v, want %q", prefix, got, err, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func randomBytes(n int) []byte {
	data := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func TestMemoryContract(t *testing.T) {
	testContract(t, func(*testing.T) store.Store { return storetest.New() })
}

// testContract checks the documented behaviour of store.Store.
func testContract(t *testing.T, empty func(*testing.T) store.Store) {
	for name, test := range map[string]func(*testing.T, store.Store){"read": testRead, "create": testCreate, "list": testList, "delete": testDelete, "input": testBadInput} {
		t.Run(name, func(t *testing.T) { test(t, empty(t)) })
	}
}

func testRead(t *testing.T, s store.Store) {
	const size = 2*chunkBytes + 7
	ctx, data := t.Context(), randomBytes(size)
	must(t, s.Put(ctx, "a/b=c+d.e", data))
	wantObject(t, s, "a/b=c+d.e", data)
	for _, r := range [][2]int64{{0, 1}, {0, size}, {3, chunkBytes + 9}, {size - 1, size}} {
		p := make([]byte, r[1]-r[0])
		if err := s.ReadAt(ctx, "a/b=c+d.e", p, r[0]); err != nil || !bytes.Equal(p, data[r[0]:r[1]]) {
			t.Errorf("range %v has wrong content, or failed: %v", r, err)
		}
	}
	for _, offset := range []int64{-1, size - 1, size, 2 * size} {
		wantError(t, s.ReadAt(ctx, "a/b=c+d.e", make([]byte, 2), offset), store.ErrCorrupt)
	}
	must(t, s.Put(ctx, "empty", nil))
	wantObject(t, s, "empty", nil)
	wantError(t, s.ReadAt(ctx, "empty", make([]byte, 2), 0), store.ErrCorrupt)
	wantError(t, errorOf(s.Get(ctx, "no/such")), store.ErrNotFound, "no/such")
	wantError(t, s.ReadAt(ctx, "no/such", make([]byte, 1), 0), store.ErrNotFound)
}

func testCreate(t *testing.T, s store.Store) {
	must(t, store.Probe(t.Context(), s))
	must(t, store.Probe(t.Context(), s))
	results := make([]error, 3)
	var racing sync.WaitGroup
	for i := range results {
		racing.Go(func() { results[i] = s.Create(t.Context(), "generations/1", fmt.Append(nil, i)) })
	}
	racing.Wait()
	winner := slices.Index(results, nil)
	for i, err := range results {
		if i != winner {
			wantError(t, err, store.ErrExists)
		}
	}
	wantObject(t, s, "generations/1", fmt.Append(nil, winner))
	must(t, s.Create(t.Context(), "generations/1", fmt.Append(nil, winner)))
}

func testList(t *testing.T, s store.Store) {
	wantKeys(t, s, "")
	keys := []string{"a-1", "a/b/1", "a/b/2", "a/bc", "a/c/1", "ab/1", "z+1"}
	for _, key := range keys {
		must(t, s.Put(t.Context(), key, []byte(key)))
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/b/2", "missing/"} {
		wantKeys(t, s, prefix, slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })...)
	}
	stop, visits := errors.New("stop"), 0
	err := s.List(t.Context(), "", func(o store.Object) error {
		if visits++; visits > 1 || o.Size != int64(len(o.Key)) || o.Modified.IsZero() {
			t.Errorf("visit %d: %+v", visits, o)
		}
		return stop
	})
	wantError(t, err, stop)
}

func testDelete(t *testing.T, s store.Store) {
	must(t, s.Put(t.Context(), "a/b/1", []byte("1")))
	must(t, s.Put(t.Context(), "a/2", []byte("2")))
	must(t, s.Delete(t.Context(), "a/b/1"))
	must(t, s.Delete(t.Context(), "a/b/1"))
	wantKeys(t, s, "", "a/2")
}

func testBadInput(t *testing.T, s store.Store) {
	for _, key := range []string{"", "/a", "a/", "a//b", "../a", "a/../b", `a\b`, ".incoming/a", "a\n"} {
		wantError(t, s.Put(t.Context(), key, nil), store.ErrCorrupt, "not a valid object key")
		wantError(t, errorOf(s.Get(t.Context(), key)), store.ErrCorrupt)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, s.Put(ctx, "a", nil), context.Canceled)
	wantError(t, errorOf(store.ListAll(ctx, s, "")), context.Canceled)
	wantKeys(t, s, "")
}
