package console

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"time"
)

// Each connection takes a place from others, so none may be slow for ever.

const (
	// bodyWait is how long a request's body may take, and mostBody how large it may be.
	bodyWait     = 5 * time.Second
	maxBodyBytes = 16 << 10
	// writeWait is how long a client may take nothing of its answer.
	writeWait = 10 * time.Second
	// muteFor is how long a client may have been without a whole request since it came, and keep its place from others. Requests come with their connections.
	firstRequestGrace = 200 * time.Millisecond
	// restFor is how long a client that has had its answer keeps its place from others.
	idleGrace = time.Second
	// browserPlaces is how many connections an address may have although few places are free: a browser opens six.
	browserConnections = 8
)

// whole serves requests whose bodies have come. Go's server has no deadline for a body that does not end with the handler's time too.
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
		if err != nil { // the deadline stays: the server wants to read the rest
			w.Header().Set("Connection", "close")
			reply(w, http.StatusBadRequest, map[string]string{"error": "the request body is too large or timed out"})
			return false
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	_ = conn.SetReadDeadline(time.Time{})
	markRequestComplete(r.Context().Value(connKey{}))
	return true
}

// keepPlace says that a request of the connection is whole. Who has sent less gives way when there are too many.
func markRequestComplete(nc any) {
	if place, ok := nc.(interface{ Asked() }); ok {
		place.Asked()
	}
}

// prompt is a listener whose clients have to take what they are told.
type deadlineListener struct{ net.Listener }

func (l deadlineListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return deadlineConn{nc}, nil
}

type deadlineConn struct{ net.Conn }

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
