package s3test

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// Faults says how a Proxy misbehaves. The zero value forwards requests unchanged.
type Faults struct {
	Method string // limits the faults to one HTTP method; a listing is a GET

	Latency        time.Duration // before each request is forwarded
	Hang           bool          // hold requests until their client leaves or the next Set
	Throttle       bool          // respond with 503 SlowDown
	Down           bool          // close connections without a response
	DropConditions bool          // remove If-None-Match
	CorruptUploads bool          // invert a byte of each request body
	PageSize       int           // keys per page of a listing
}

// Proxy forwards requests to a Server and injects faults. It is safe for concurrent use.
type Proxy struct {
	Endpoint
	forward *httputil.ReverseProxy
	held    atomic.Int64

	mu       sync.Mutex
	faults   Faults
	changed  chan struct{} // closed by Set
	requests map[string]int
}

// Proxy starts a proxy without faults, which stops when the test ends.
func (s *Server) Proxy(t testing.TB) *Proxy {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 5 * time.Second, DisableCompression: true}
	p := &Proxy{changed: make(chan struct{}), requests: map[string]int{}, forward: &httputil.ReverseProxy{
		// The Host header is signed, so it stays.
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", string(s.Endpoint) },
		Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
	}}
	server := httptest.NewServer(http.HandlerFunc(p.serve))
	t.Cleanup(func() {
		p.Set(Faults{Down: true})
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections()
	})
	p.Endpoint = Endpoint(server.Listener.Addr().String())
	return p
}

// Set replaces the faults, and forwards the held requests whose clients are still waiting.
func (p *Proxy) Set(f Faults) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.changed)
	p.faults, p.changed = f, make(chan struct{})
}

// Requests returns how many requests with an HTTP method have arrived.
func (p *Proxy) Requests(method string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests[method]
}

// Held returns the number of requests that are hanging now.
func (p *Proxy) Held() int { return int(p.held.Load()) }

func (p *Proxy) admit(method string) (Faults, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests[method]++
	if p.faults.Method != "" && p.faults.Method != method {
		return Faults{}, nil
	}
	return p.faults, p.changed
}

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request) {
	f, changed := p.admit(r.Method)
	body, err := io.ReadAll(r.Body) // net/http notices a closed connection only after the body
	if err != nil || f.Down {
		panic(http.ErrAbortHandler)
	}
	if f.Hang {
		p.held.Add(1)
		select {
		case <-changed:
		case <-r.Context().Done():
		}
		p.held.Add(-1)
	}
	select {
	case <-time.After(f.Latency):
	case <-r.Context().Done():
		panic(http.ErrAbortHandler)
	}
	if f.Throttle {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, "<Error><Code>SlowDown</Code><Message>Too many requests.</Message></Error>")
		return
	}
	p.forward.ServeHTTP(w, f.alter(r, body))
}

// alter returns the request to forward.
func (f Faults) alter(r *http.Request, body []byte) *http.Request {
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	if f.CorruptUploads && len(body) > 0 {
		body[len(body)/2] ^= 0xff
	}
	switch query := r.URL.Query(); {
	case f.DropConditions && r.Header.Get("If-None-Match") != "":
		r.Header.Del("If-None-Match")
	case f.PageSize > 0 && query.Has("list-type"):
		query.Set("max-keys", strconv.Itoa(f.PageSize))
		r.URL.RawQuery = query.Encode()
	default:
		return r
	}
	// Headers and parameters are signed, so sign again as the same test identity.
	for access, secret := range map[string]string{AccessKey: SecretKey, ReadOnlyAccessKey: ReadOnlySecretKey} {
		if strings.Contains(r.Header.Get("Authorization"), "Credential="+access+"/") {
			return signer.SignV4(*r, access, secret, "", region)
		}
	}
	return r
}
