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

// ClusterPeer identifies a barnabas node by the hello that it sends on another node's cluster port (cluster/identity.go):
// kind, "bnb", protocol, length, and then strings: the wanted directory, the cluster id, the sender's directory id. With TLS the sender's
// directory id is where clients name the server. names maps directory ids to the names of ends; a Successor has the name of the first. Who asks to
// join has no name yet, and nothing cuts it off.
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
		if head[0] == 22 {
			return named(serverName(io.MultiReader(bytes.NewReader(head[:]), r)))
		}
		if string(head[1:4]) != "bnb" {
			return "", fmt.Errorf("no hello of a node: % x", head)
		}
		body := make([]byte, binary.BigEndian.Uint16(head[5:]))
		if _, err := io.ReadFull(r, body); err != nil {
			return "", err
		}
		var directory string
		for range 3 { // wanted, cluster id, own directory
			if len(body) < 2 || len(body) < 2+int(binary.BigEndian.Uint16(body)) {
				return "", fmt.Errorf("a hello that is too short")
			}
			size := int(binary.BigEndian.Uint16(body))
			directory, body = string(body[2:2+size]), body[2+size:]
		}
		return named(directory)
	}
}

// succeeds stands between the id of a node's first directory and what tells a later one from it.
const successorSeparator = "_"

// Successor is an id for the directory that takes the place of another.
func Successor(directory string) string {
	first, _, _ := strings.Cut(directory, successorSeparator)
	return first + successorSeparator + rand.Text()[:8]
}

// serverName reads the first message of a client with TLS.
func serverName(r io.Reader) (name string) {
	_ = tls.Server(readOnlyConn{r: r}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		name = h.ServerName
		return nil, errors.New("heard enough")
	}}).Handshake()
	return name
}

// hearing is a connection that only listens.
type readOnlyConn struct {
	net.Conn
	r io.Reader
}

func (h readOnlyConn) Read(b []byte) (int, error)  { return h.r.Read(b) }
func (h readOnlyConn) Write(b []byte) (int, error) { return len(b), nil }
