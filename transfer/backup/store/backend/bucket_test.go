package backend

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// exchange responds to one HTTP request.
type exchange func(*http.Request) (*http.Response, error)

func (e exchange) RoundTrip(r *http.Request) (*http.Response, error) { return e(r) }

// scripted returns a client that uses no network, and must make exactly the scripted requests.
func scripted(t *testing.T, script []exchange, changes ...func(*objectstore.Store)) *Client {
	c := open(t, "s3://bucket/p?endpoint=http://127.0.0.1:0", changes...)
	c.driver.(*bucket).transport.RegisterProtocol("http", exchange(func(r *http.Request) (*http.Response, error) {
		if len(script) == 0 {
			t.Fatalf("unexpected request: %s %s", r.Method, r.URL)
		}
		next := script[0]
		script = script[1:]
		return next(r)
	}))
	t.Cleanup(func() {
		if len(script) > 0 {
			t.Errorf("%d scripted requests were not made", len(script))
		}
	})
	return c
}

func response(status int, body io.Reader) *http.Response {
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: io.NopCloser(body),
		Header: http.Header{"Last-Modified": {"Mon, 02 Jan 2006 15:04:05 GMT"}}}
}

func reply(status int, body string) exchange {
	return func(*http.Request) (*http.Response, error) { return response(status, strings.NewReader(body)), nil }
}

func refuse(status int, code string) exchange {
	return reply(status, "<Error><Code>"+code+"</Code><Region>eu-west-1</Region></Error>")
}

// stored acknowledges an upload with the ETag of the given content.
func stored(content string) exchange {
	return func(*http.Request) (*http.Response, error) {
		r := response(200, http.NoBody)
		r.Header.Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum([]byte(content))))
		return r, nil
	}
}

func page(key string, more bool) exchange {
	return reply(200, fmt.Sprintf("<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>next</NextContinuationToken>"+
		"<Contents><Key>p/%s</Key></Contents></ListBucketResult>", more, key))
}

func hang(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// trickle sends "data" with a pause before each byte.
func trickle(pause time.Duration) exchange {
	return func(r *http.Request) (*http.Response, error) {
		return response(200, slowReader{r.Context(), strings.NewReader("data"), pause}), nil
	}
}

type slowReader struct {
	ctx   context.Context
	r     io.Reader
	pause time.Duration
}

func (s slowReader) Read(p []byte) (int, error) {
	select {
	case <-time.After(s.pause):
		return s.r.Read(p[:1])
	case <-s.ctx.Done():
		return 0, s.ctx.Err()
	}
}

func TestBucketFaults(t *testing.T) {
	data := []byte("data")
	type call func(context.Context, *Client) error
	put := func(ctx context.Context, c *Client) error { return c.Put(ctx, "k", data) }
	create := func(ctx context.Context, c *Client) error { return c.Create(ctx, "k", data) }
	remove := func(ctx context.Context, c *Client) error { return c.Delete(ctx, "k") }
	list := func(ctx context.Context, c *Client) error { return errorOf(store.ListAll(ctx, c, "")) }
	readAt := func(ctx context.Context, c *Client) error { return c.ReadAt(ctx, "k", make([]byte, 2), 1) }
	get := func(ctx context.Context, c *Client) error {
		got, err := c.Get(ctx, "k")
		if err == nil && !bytes.Equal(got, data) {
			return fmt.Errorf("got %q", got)
		}
		return err
	}
	broken := func(*http.Request) (*http.Response, error) {
		return response(200, io.MultiReader(strings.NewReader("da"), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
	}
	slowDown, exists := refuse(503, "SlowDown"), refuse(412, "PreconditionFailed")
	for _, tc := range []struct {
		name   string
		call   call
		script []exchange
		class  error
		text   string
	}{
		{"brief throttling", put, []exchange{slowDown, reply(429, ""), stored("data")}, nil, ""},
		{"lasting throttling", put, []exchange{slowDown, slowDown, slowDown, slowDown}, store.ErrThrottled, "put s3://bucket/p/k"},
		{"dead connection", put, []exchange{hang, stored("data")}, nil, ""},
		{"hung upload", put, []exchange{hang, hang}, store.ErrTimeout, "no progress for 5m"},
		{"altered upload", put, []exchange{stored("dada"), reply(200, "dada"), stored("data")}, nil, ""},
		{"lost response to a claim", create, []exchange{hang, exists, reply(200, "data")}, nil, ""},
		{"claim lost to a rival", create, []exchange{refuse(409, "ConditionalRequestConflict"), exists, reply(200, "rival")}, store.ErrExists, ""},
		{"conditions not implemented", create, []exchange{refuse(501, "NotImplemented")}, store.ErrRejected, "If-None-Match"},
		{"slow download", get, []exchange{trickle(4 * time.Minute)}, nil, ""},
		{"stalled download", get, []exchange{trickle(time.Hour), trickle(time.Hour)}, store.ErrTimeout, ""},
		{"interrupted download", get, []exchange{broken, reply(200, "data")}, nil, ""},
		{"404 from a proxy", get, []exchange{reply(404, "no route"), reply(200, "data")}, nil, ""},
		{"wrong region", get, []exchange{refuse(400, "AuthorizationHeaderMalformed")}, store.ErrRejected, "region=eu-west-1"},
		{"clock skew", get, []exchange{refuse(403, "RequestTimeTooSkewed")}, store.ErrRejected, "clock"},
		{"archived object", get, []exchange{refuse(403, "InvalidObjectState")}, store.ErrRejected, "lifecycle"},
		{"ignored range", readAt, []exchange{reply(200, "data")}, store.ErrRejected, "Range"},
		{"failed deletion with status 200", remove, []exchange{refuse(200, "AccessDenied")}, store.ErrRejected, "AccessDenied"},
		{"deletion of a missing object", remove, []exchange{refuse(404, "NoSuchKey")}, nil, ""},
		{"throttled page", list, []exchange{page("a", true), slowDown, page("b", false)}, nil, ""},
		{"failed page", list, []exchange{page("a", true), refuse(403, "AccessDenied")}, store.ErrDenied, "s3:ListBucket"},
		{"hung page", list, []exchange{page("a", true), hang}, store.ErrTimeout, ""},
		{"ignored continuation token", list, []exchange{page("a", true), page("a", true)}, store.ErrRejected, "continuation"},
		{"web page instead of a listing", list, slices.Repeat([]exchange{reply(200, "<html></html>")}, maxAttempts), store.ErrUnavailable, "endpoint"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := tc.call(t.Context(), scripted(t, tc.script)); tc.class == nil {
					must(t, err)
				} else {
					wantError(t, err, tc.class, tc.text)
				}
			})
		})
	}
}

func TestListingCancelledBetweenPagesIsIncomplete(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := scripted(t, []exchange{page("a", true)}).List(ctx, "", func(store.Object) error {
		cancel()
		return nil
	})
	wantError(t, err, context.Canceled)
}

func TestSlowVisitorDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must(t, scripted(t, []exchange{page("a", true), page("b", false)}).List(t.Context(), "", func(store.Object) error {
			time.Sleep(time.Hour)
			return nil
		}))
	})
}

func TestCallersDeadlineNamesTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, scripted(t, []exchange{hang}).Put(ctx, "k", nil), context.DeadlineExceeded, "s3://bucket/p/k", "check the store")
	})
}

func TestCounters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := scripted(t, []exchange{refuse(500, "InternalError"), stored("data"), refuse(404, "NoSuchKey")})
		must(t, c.Put(t.Context(), "k", []byte("data")))
		wantError(t, errorOf(c.Get(t.Context(), "other")), store.ErrNotFound)
		if got := c.Counters(); got[store.OpPut] != (store.Counters{Requests: 2, Errors: 1, Bytes: 4}) || got[store.OpGet] != (store.Counters{Requests: 1}) {
			t.Errorf("counters = %+v", got)
		}
	})
}

func withHeader(t *testing.T, name, want string, next exchange) exchange {
	return func(r *http.Request) (*http.Response, error) {
		if got := r.Header.Get(name); !strings.Contains(got, want) {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
		return next(r)
	}
}

func TestServerSideEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	c := scripted(t, []exchange{withHeader(t, header, "AES256", stored("data"))}, func(s *objectstore.Store) { s.Encryption = objectstore.SSES3 })
	must(t, c.Put(t.Context(), "a", []byte("data")))

	// With KMS the ETag is opaque. Only the first upload is read back.
	upload := withHeader(t, header+"-Aws-Kms-Key-Id", "key-1", withHeader(t, "Content-Md5", "jXd/OF09/siBXSD3SWAm3A==", stored("ciphertext")))
	c = scripted(t, []exchange{upload, reply(200, "data"), upload}, func(s *objectstore.Store) { s.Encryption, s.KMSKeyID = objectstore.SSEKMS, "key-1" })
	must(t, c.Put(t.Context(), "a", []byte("data")))
	must(t, c.Put(t.Context(), "b", []byte("data")))
}

func TestCredentialProvidersDoNotFallBack(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_CONFIG_FILE", file+".none")
	signedBy := func(key string) exchange { return withHeader(t, "Authorization", "Credential="+key+"/", stored("")) }

	c := scripted(t, []exchange{signedBy("variable")}, func(s *objectstore.Store) { s.Credentials = objectstore.Environment })
	wantError(t, c.Put(t.Context(), "k", nil), store.ErrCredentials, "AWS_ACCESS_KEY_ID")
	t.Setenv("AWS_ACCESS_KEY_ID", "variable")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	must(t, c.Put(t.Context(), "k", nil))

	c = scripted(t, []exchange{signedBy("first"), signedBy("rotated")}, func(s *objectstore.Store) { s.Credentials = objectstore.File })
	wantError(t, c.Put(t.Context(), "k", nil), store.ErrCredentials, "AWS_SHARED_CREDENTIALS_FILE")
	for _, key := range []string{"first", "rotated"} {
		must(t, os.WriteFile(file, []byte("[default]\naws_access_key_id="+key+"\naws_secret_access_key=secret\n"), 0o600))
		must(t, c.Put(t.Context(), "k", nil))
	}
}

func TestPrivateCA(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	defer server.Close()
	url, file := "s3://bucket?endpoint="+server.URL, filepath.Join(t.TempDir(), "ca.pem")
	wantError(t, open(t, url).Delete(t.Context(), "k"), store.ErrRejected, "object.storage.ca.file")
	must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	must(t, open(t, url, func(s *objectstore.Store) { s.CAFile = file }).Delete(t.Context(), "k"))
}
