package admin

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/netconn"
)

// Connection slots are limited, so deadlines keep slow clients from holding them indefinitely.

const (
	// bodyWait and maxBodyBytes limit the read time and the size of a request body.
	bodyWait     = 5 * time.Second
	maxBodyBytes = 16 << 10
	// writeWait is the write timeout for each writeChunk of a response.
	writeWait = 10 * time.Second
	// firstRequestGrace is how long a new connection without a complete request is safe from
	// eviction. Clients normally send a request as soon as they connect.
	firstRequestGrace = 200 * time.Millisecond
	// idleGrace is how long a connection is safe from eviction after a response.
	idleGrace = time.Second
	// browserConnections is the allowance per address when slots are scarce. A browser opens six.
	browserConnections = 8
)

// bufferBody reads the body under a deadline before calling the handler; http.Server's ReadTimeout
// would limit the handler too. Handlers of large bodies read them after authentication.
func bufferBody(serve http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if readsOwnBody(r) || isProduceForm(r) {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyWait)) // the server drains the body of a rejected request
		} else if !readBody(w, r, maxBodyBytes) {
			return
		}
		serve.ServeHTTP(w, r)
	})
}

// maxProduceForm limits the URL-encoded produce form, in bytes.
const maxProduceForm = 1 << 20

// isProduceForm reports whether a request carries a record. Its body is read after authentication.
func isProduceForm(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Path == "/change/write-record"
}

// readBody buffers a request's body. If that fails, it responds and returns false.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) bool {
	conn := http.NewResponseController(w)
	if r.ContentLength != 0 {
		_ = conn.SetReadDeadline(time.Now().Add(bodyWait))
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
		if err != nil { // keep the deadline: the server drains the rest
			w.Header().Set("Connection", "close")
			replyError(w, http.StatusBadRequest, "the request body is too large or timed out")
			return false
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	_ = conn.SetReadDeadline(time.Time{})
	markRequestComplete(r.Context().Value(connKey{}))
	return true
}

// markRequestComplete protects a connection from eviction now that it has sent a complete request.
// The connection limiter (Server.limitConnections) provides the netconn.ReservingConn.
func markRequestComplete(nc any) {
	if place, ok := nc.(netconn.ReservingConn); ok {
		place.Asked()
	}
}

// deadlineListener applies write deadlines to its connections.
type deadlineListener struct{ net.Listener }

func (l deadlineListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return deadlineConn{nc}, nil
}

type deadlineConn struct{ net.Conn }

var _ netconn.ReservingConn = deadlineConn{}

// Asked passes the mark of a complete request on to the wrapped connection.
func (c deadlineConn) Asked() { markRequestComplete(c.Conn) }

// writeChunk is the number of bytes that a client must accept within writeWait.
const writeChunk = 64 << 10

func (c deadlineConn) Write(b []byte) (written int, err error) {
	for chunk := range slices.Chunk(b, writeChunk) {
		if err := c.SetWriteDeadline(time.Now().Add(writeWait)); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(chunk)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}
