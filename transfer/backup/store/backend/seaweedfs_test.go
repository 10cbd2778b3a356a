//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package backend

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

func withKeys(access, secret string) func(*objectstore.Store) {
	return func(s *objectstore.Store) { s.AccessKeyID, s.SecretAccessKey = access, secret }
}

func TestSeaweedFS(t *testing.T) {
	server, ctx, data := s3test.Start(t), t.Context(), []byte("content")
	faulty := func(t *testing.T, f s3test.Faults, changes ...func(*objectstore.Store)) (*Client, *s3test.Proxy) {
		proxy := server.Proxy(t)
		proxy.Set(f)
		return open(t, proxy.URL(t.Name()), changes...), proxy
	}
	testContract(t, func(t *testing.T) store.Store { return open(t, server.URL(t.Name())) })

	t.Run("one request per segment", func(t *testing.T) {
		s, proxy := faulty(t, s3test.Faults{})
		segment := randomBytes(17 << 20)
		must(t, s.Put(ctx, "a", segment))
		wantObject(t, s, "a", segment)
		for method, want := range map[string]int{http.MethodPut: 1, http.MethodGet: 1, http.MethodPost: 0, http.MethodHead: 0} {
			if got := proxy.Requests(method); got != want {
				t.Errorf("%d %s requests, want %d", got, method, want)
			}
		}
	})
	t.Run("neighbouring prefix", func(t *testing.T) {
		server.Put(t, "prod2/a", data)
		wantKeys(t, open(t, server.URL("prod")), "")
	})
	t.Run("paged listing", func(t *testing.T) {
		s, proxy := faulty(t, s3test.Faults{PageSize: 2})
		testList(t, s)
		before := proxy.Requests(http.MethodGet)
		must(t, errorOf(store.ListAll(ctx, s, "")))
		if pages := proxy.Requests(http.MethodGet) - before; pages < 4 {
			t.Errorf("7 keys came in %d pages", pages)
		}
	})
	t.Run("wrong credentials", func(t *testing.T) {
		for _, access := range []string{s3test.AccessKey, "unknown"} {
			s := open(t, server.URL(t.Name()), withKeys(access, "wrong"))
			wantError(t, store.Probe(ctx, s), store.ErrCredentials, "object.storage.secret.access.key")
			wantError(t, errorOf(store.ListAll(ctx, s, "")), store.ErrCredentials)
		}
	})
	t.Run("read-only credentials", func(t *testing.T) {
		server.Put(t, "drill/a", data)
		s := open(t, server.URL("drill"), withKeys(s3test.ReadOnlyAccessKey, s3test.ReadOnlySecretKey))
		wantError(t, s.Put(ctx, "b", data), store.ErrDenied, "s3:PutObject")
		wantError(t, s.Delete(ctx, "a"), store.ErrDenied)
		wantObject(t, s, "a", data)
		wantKeys(t, s, "", "a")
	})
	t.Run("missing bucket", func(t *testing.T) {
		s := open(t, strings.Replace(server.URL("p"), s3test.Bucket, "missing", 1))
		wantError(t, errorOf(store.ListAll(ctx, s, "")), store.ErrNoBucket, "s3://missing/p", "create the bucket")
	})
	t.Run("ignored conditions", func(t *testing.T) {
		s, proxy := faulty(t, s3test.Faults{DropConditions: true})
		wantError(t, store.Probe(ctx, s), store.ErrUnconditional, "If-None-Match")
		proxy.Set(s3test.Faults{})
		must(t, store.Probe(ctx, s))
	})
	t.Run("corrupted upload", func(t *testing.T) {
		s, _ := faulty(t, s3test.Faults{CorruptUploads: true})
		wantError(t, s.Put(ctx, "a", data), store.ErrUnavailable, remedyTransit)
	})
	t.Run("throttling", func(t *testing.T) {
		s, _ := faulty(t, s3test.Faults{Throttle: true})
		wantError(t, s.Put(ctx, "a", data), store.ErrThrottled, "backup.interval.ms")
	})
	t.Run("outage", func(t *testing.T) {
		s, _ := faulty(t, s3test.Faults{Down: true})
		wantError(t, s.Put(ctx, "a", data), store.ErrUnavailable, "reachable")
	})
	t.Run("hang", func(t *testing.T) {
		s, _ := faulty(t, s3test.Faults{Hang: true}, func(s *objectstore.Store) { s.Timeout = 100 * time.Millisecond })
		wantError(t, s.Put(ctx, "a", data), store.ErrTimeout, "object.storage.timeout.ms")
	})
}
