// Package zktest serves a fixed tree over ZooKeeper's protocol, so that tests of refusals need no JVM.
package zktest

import (
	"context"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"path"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// Server records and acknowledges writes without applying them. It is safe for concurrent use.
type Server struct {
	Tree *zkclient.Tree // must not change while a client is connected

	mu     sync.Mutex
	writes map[string]bool
	data   map[string]string
}

// Servers returns the means to connect to s in memory.
func (s *Server) Servers() zkclient.Servers {
	return zkclient.Servers{Addrs: []string{"memory"}, Dial: func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		go s.serve(server)
		return client, nil
	}}
}

// Written returns the paths that clients have created, changed or deleted.
func (s *Server) Written() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.writes)
}

// Data returns what clients have last written to a znode, or "".
func (s *Server) Data(at string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data[at]
}

func (s *Server) serve(conn net.Conn) {
	defer conn.Close()
	welcome := func([]byte) []byte { return (&jute.ConnectResponse{TimeoutMs: 600_000, SessionID: 1}).Append(nil) }
	for respond := welcome; ; respond = s.respond {
		var size uint32
		err := binary.Read(conn, binary.BigEndian, &size)
		if err != nil || size > 1<<24 { // a four-letter word reads as a huge size
			return
		}
		request := make([]byte, size)
		_, err = io.ReadFull(conn, request)
		if err != nil {
			return
		}
		_, _ = conn.Write(jute.AppendBytes(nil, respond(request))) // the next read fails too
	}
}

func (s *Server) respond(request []byte) []byte {
	header, body, _ := jute.DecodeRequest(request) // zkclient has encoded it
	decoder := jute.NewDecoder(body)
	at := decoder.String()
	reply := jute.ReplyHeader{Xid: header.Xid, Zxid: s.Tree.Zxid}
	var result []byte
	switch header.Op {
	case jute.OpPing, jute.OpSync, jute.OpClose:
	case jute.OpGetData, jute.OpGetACL, jute.OpGetChildren2:
		result, reply.Err = s.read(header.Op, at)
	case jute.OpCreate, jute.OpSetData:
		s.record(at, decoder.String())
	default:
		s.record(at, "")
	}
	return append(reply.Append(nil), result...)
}

func (s *Server) record(at, data string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writes == nil {
		s.writes = map[string]bool{}
		s.data = map[string]string{}
	}
	s.writes[at] = true
	s.data[at] = data
}

func (s *Server) read(op jute.Op, at string) ([]byte, jute.Code) {
	n, exists := s.Tree.Nodes[at]
	var children []string
	for other := range s.Tree.Nodes {
		if other != "/" && path.Dir(other) == at {
			children = append(children, path.Base(other))
		}
	}
	count := int32(len(children))
	stat := jute.Stat{Czxid: n.Czxid, Mzxid: n.Mzxid, Ctime: n.Ctime, Mtime: n.Mtime, Cversion: count, NumChildren: count}
	if n.Ephemeral {
		stat.EphemeralOwner = 2
	}
	switch {
	case !exists:
		return nil, jute.NoNode
	case slices.Contains(s.Tree.Unreadable, at):
		return nil, jute.NoAuth
	case op == jute.OpGetData:
		return stat.Append(jute.AppendBytes(nil, n.Data)), jute.OK
	case op == jute.OpGetACL:
		return stat.Append(jute.AppendACLs(nil, jute.OpenACL)), jute.OK
	}
	return stat.Append(jute.AppendStrings(nil, children)), jute.OK
}
