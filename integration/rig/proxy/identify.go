package proxy

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
)

// ClusterPeer identifies a node by its handshake on the cluster port (internal/cluster/peer/identity.go): kind,
// "bnb", protocol and length, then the target directory ID, cluster ID and sender's directory ID as
// strings. With TLS, the sender's directory ID is the SNI server name.
//
// names maps directory IDs to endpoint names. A Successor ID maps to the same name as the original.
// A joining node has no name yet, so no rule affects it.
func ClusterPeer(names map[string]string) Identify {
	named := func(directory string) (string, error) {
		first, _, _ := strings.Cut(directory, successorSeparator)
		name, ok := names[first]
		if !ok && directory != "" {
			return "", fmt.Errorf("a node with the unknown directory id %q", directory)
		}
		return name, nil
	}
	return func(r io.Reader) (string, error) {
		var head [7]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return "", err
		}
		// A TLS handshake record begins with this byte.
		if head[0] == 22 {
			return named(serverName(io.MultiReader(bytes.NewReader(head[:]), r)))
		}
		if string(head[1:4]) != "bnb" {
			return "", fmt.Errorf("not a cluster handshake: % x", head)
		}
		body := make([]byte, binary.BigEndian.Uint16(head[5:]))
		if _, err := io.ReadFull(r, body); err != nil {
			return "", err
		}
		var directory string
		for range 3 { // wanted, cluster id, own directory
			if len(body) < 2 || len(body) < 2+int(binary.BigEndian.Uint16(body)) {
				return "", errors.New("truncated cluster handshake")
			}
			size := int(binary.BigEndian.Uint16(body))
			directory, body = string(body[2:2+size]), body[2+size:]
		}
		return named(directory)
	}
}

// successorSeparator separates a node's original directory ID from the suffix of a replacement.
const successorSeparator = "_"

// Successor returns an ID for a replacement directory that ClusterPeer maps to the same endpoint.
func Successor(directory string) string {
	first, _, _ := strings.Cut(directory, successorSeparator)
	return first + successorSeparator + rand.Text()[:8]
}

// serverName returns the SNI name from a TLS ClientHello.
func serverName(r io.Reader) (name string) {
	_ = tls.Server(readOnlyConn{r: r}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		name = h.ServerName
		return nil, errors.New("handshake aborted after reading SNI")
	}}).Handshake()
	return name
}

// readOnlyConn reads from r and discards writes.
type readOnlyConn struct {
	net.Conn
	r io.Reader
}

func (h readOnlyConn) Read(b []byte) (int, error)  { return h.r.Read(b) }
func (h readOnlyConn) Write(b []byte) (int, error) { return len(b), nil }
