package zkclient_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// fakeServers is an ensemble on in-memory pipes, for tests in virtual time.
type fakeServers struct {
	// These may be nil. They run under mu.
	refuses func(addr string) bool
	welcome func(jute.ConnectRequest) []byte    // the raw response; nil closes the connection
	respond func(request) (raw []byte, ok bool) // overrides the response if ok; nil closes the connection

	mu       sync.Mutex
	dialed   []string
	hellos   []jute.ConnectRequest
	requests []request
}

type request struct {
	jute.RequestHeader
	path string
}

const (
	sessionTimeoutMs = 9000
	serverZxid       = 77
)

var errRefused = errors.New("connection refused")

func framed(body []byte) []byte { return jute.AppendBytes(nil, body) }

func (r request) reply(code jute.Code, body []byte) []byte {
	return framed(append(jute.ReplyHeader{Xid: r.Xid, Zxid: serverZxid, Err: code}.Append(nil), body...))
}

func welcome(timeoutMs int32) []byte {
	response := jute.ConnectResponse{TimeoutMs: timeoutMs, SessionID: ann, Password: []byte("password")}
	return framed(response.Append(nil))
}

func (f *fakeServers) servers() zkclient.Servers {
	return zkclient.Servers{Addrs: []string{"a", "b"}, Dial: f.dial}
}

func (f *fakeServers) client(t *testing.T, auth ...jute.AuthRequest) *zkclient.Ensemble {
	servers := f.servers()
	servers.Auth = auth
	e := zkclient.NewEnsemble(servers, 0, nil)
	t.Cleanup(e.Close)
	return e
}

func (f *fakeServers) dial(_ context.Context, addr string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dialed = append(f.dialed, addr)
	if f.refuses != nil && f.refuses(addr) {
		return nil, errRefused
	}
	client, server := net.Pipe()
	go f.serve(server)
	return client, nil
}

func (f *fakeServers) serve(nc net.Conn) {
	defer nc.Close()
	for handle := f.handshake; ; handle = f.handle {
		var size [4]byte
		_, err := io.ReadFull(nc, size[:])
		if err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(size[:]))
		_, _ = io.ReadFull(nc, body) // the next read reports a failure
		f.mu.Lock()
		response := handle(body)
		f.mu.Unlock()
		if response == nil {
			return
		}
		if len(response) > 0 {
			_, _ = nc.Write(response)
		}
	}
}

func (f *fakeServers) handshake(body []byte) []byte {
	var hello jute.ConnectRequest
	if hello.Decode(body) != nil {
		return nil
	}
	f.hellos = append(f.hellos, hello)
	if f.welcome != nil {
		return f.welcome(hello)
	}
	return welcome(sessionTimeoutMs)
}

// The children of the znodes in the fake tree.
var fakeTree = map[string][]string{"/": {"a", "b"}, "/a": {"c"}}

func (f *fakeServers) handle(body []byte) []byte {
	header, rest, _ := jute.DecodeRequest(body)
	d := jute.NewDecoder(rest)
	r := request{header, d.String()}
	f.requests = append(f.requests, r)
	if f.respond != nil {
		raw, overridden := f.respond(r)
		if overridden {
			return raw
		}
	}
	children := fakeTree[r.path]
	const creates = 5
	stat := jute.Stat{Czxid: 1, NumChildren: int32(len(children)), Cversion: int32(2*creates - len(children))}
	switch r.Op {
	case jute.OpExists:
		return r.reply(jute.OK, stat.Append(nil))
	case jute.OpGetData:
		return r.reply(jute.OK, stat.Append(encode(r.path)))
	case jute.OpGetACL:
		return r.reply(jute.OK, stat.Append(encode(private)))
	case jute.OpGetChildren2:
		return r.reply(jute.OK, stat.Append(jute.AppendStrings(nil, children)))
	}
	return r.reply(jute.OK, nil)
}

// count returns how many requests of a kind have arrived.
func (f *fakeServers) count(op jute.Op) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.requests {
		if r.Op == op {
			n++
		}
	}
	return n
}

// failing returns servers that override every response to op on path.
func failing(op jute.Op, path string, response func(request) []byte) *fakeServers {
	return &fakeServers{respond: func(r request) ([]byte, bool) { return response(r), r.Op == op && r.path == path }}
}

func withCode(code jute.Code) func(request) []byte {
	return func(r request) []byte { return r.reply(code, nil) }
}

func disconnect(request) []byte { return nil }

func stallWithinAFrame(r request) []byte {
	if r.Op == jute.OpPing {
		return []byte{}
	}
	return r.reply(jute.OK, nil)[:10]
}

func inVirtualTime(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

func TestRequestIsRepeatedInTheSameSessionOnTheNextServer(t *testing.T) {
	for name, failure := range map[string]func(request) []byte{
		"closed":            disconnect,
		"silent":            func(request) []byte { return []byte{} },
		"incomplete frame":  stallWithinAFrame,
		"incomplete header": func(r request) []byte { return framed(encode(int(r.Xid))) },
		"another xid":       func(r request) []byte { r.Xid++; return r.reply(jute.OK, nil) },
		"CONNECTIONLOSS":    withCode(jute.ConnectionLoss),
		"OPERATIONTIMEOUT":  withCode(jute.OperationTimeout),
		"SESSIONEXPIRED":    withCode(jute.SessionExpired),
		"SESSIONMOVED":      withCode(jute.SessionMoved),
		"oversized frame":   func(request) []byte { return []byte("HTTP") },
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			f := &fakeServers{}
			f.respond = func(r request) ([]byte, bool) {
				return failure(r), len(f.dialed) == 1 && r.Op != jute.OpSync
			}
			e := f.client(t)
			err := e.Sync(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			reply, err := e.Call(t.Context(), jute.OpExists, &jute.PathWatch{Path: "/"})
			if err != nil || reply.Code != jute.OK || !slices.Equal(f.dialed, []string{"a", "b"}) {
				t.Fatalf("%+v, %v, after dialing %v", reply, err, f.dialed)
			}
			hello := f.hellos[1]
			if hello.SessionID != ann || string(hello.Password) != "password" || hello.LastZxidSeen != serverZxid {
				t.Errorf("reconnected with %+v", hello)
			}
		})
	}
}

func TestExpiredSessionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServers{}
		f.respond = func(request) ([]byte, bool) { return nil, len(f.dialed) == 1 }
		f.welcome = func(hello jute.ConnectRequest) []byte {
			if hello.SessionID != 0 {
				return welcome(0)
			}
			return welcome(sessionTimeoutMs)
		}
		err := f.client(t).Sync(t.Context())
		if err != nil || len(f.hellos) != 3 || f.hellos[2].SessionID != 0 {
			t.Errorf("%v, after %+v", err, f.hellos)
		}
	})
}

func TestRetriesEnd(t *testing.T) {
	const timeout = "no response from a,b for 2m0s"
	inVirtualTime(t, "wrong addresses", func(t *testing.T) {
		f := &fakeServers{refuses: func(string) bool { return true }}
		wantError(t, f.client(t).Sync(t.Context()), "no ZooKeeper server is reachable")
		if len(f.dialed) != 4 {
			t.Errorf("dialed %v, want each server twice", f.dialed)
		}
	})
	inVirtualTime(t, "outage", func(t *testing.T) {
		f := failing(jute.OpSync, "/", disconnect)
		f.refuses = func(string) bool { return len(f.dialed) > 1 }
		wantError(t, f.client(t).Sync(t.Context()), timeout)
	})
	inVirtualTime(t, "no quorum", func(t *testing.T) {
		f := &fakeServers{welcome: func(jute.ConnectRequest) []byte { return nil }}
		wantError(t, f.client(t).Sync(t.Context()), timeout+": b: no session: EOF")
	})
	inVirtualTime(t, "cancelled", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := failing(jute.OpSync, "/", disconnect).client(t).Sync(ctx)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestPortOfAnotherProtocolIsRecognized(t *testing.T) {
	for _, response := range [][]byte{[]byte("HTTP"), framed([]byte("short"))} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeServers{welcome: func(jute.ConnectRequest) []byte { return response }}
			_, err := f.client(t).Conn(t.Context())
			wantError(t, err, "is that a ZooKeeper port?")
		})
	}
}

func TestOnlyRejectedAuthenticationIsFinal(t *testing.T) {
	for name, c := range map[string]struct {
		first func(request) []byte
		want  error
		dials int
	}{
		"accepted":    {withCode(jute.OK), nil, 1},
		"rejected":    {withCode(jute.AuthFailed), zkclient.ErrLogin, 1},
		"undecodable": {func(request) []byte { return framed([]byte("x")) }, zkclient.ErrLogin, 1},
		"interrupted": {disconnect, nil, 2},
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			f := &fakeServers{}
			f.respond = func(r request) ([]byte, bool) { return c.first(r), len(f.requests) == 1 }
			err := f.client(t, jute.AuthRequest{Scheme: "digest", Auth: []byte("ann:a")}).Sync(t.Context())
			if !errors.Is(err, c.want) || len(f.dialed) != c.dials || f.count(jute.OpAuth) != c.dials {
				t.Errorf("%v, after dialing %v", err, f.dialed)
			}
		})
	}
}

func TestIdleConnectionStaysOpenUntilItIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServers{}
		e := f.client(t)
		c, err := e.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + time.Second)
		_, err = c.Call(t.Context(), jute.OpSync, &jute.Path{Path: "/"})
		if err != nil || f.count(jute.OpPing) == 0 {
			t.Errorf("%v, after %d pings", err, f.count(jute.OpPing))
		}
		e.Close()
		synctest.Wait()
		_, err = c.Call(t.Context(), jute.OpSync, &jute.Path{Path: "/"})
		if err == nil || f.count(jute.OpClose) != 1 {
			t.Errorf("%v, after %d requests to close the session", err, f.count(jute.OpClose))
		}
	})
}

func TestEventsAreDeliveredBeforeTheNextReply(t *testing.T) {
	event := jute.Event{Type: jute.NodeDeleted, Path: "/a"}
	undecodable := framed(jute.ReplyHeader{Xid: jute.XidEvent}.Append(nil))
	f := failing(jute.OpSync, "/", func(r request) []byte {
		return slices.Concat(undecodable, event.AppendFrame(nil), r.reply(jute.OK, nil))
	})
	synctest.Test(t, func(t *testing.T) {
		var got []string
		e := zkclient.NewEnsemble(f.servers(), 0, func(e jute.Event) { got = append(got, fmt.Sprint(e.Type, e.Path)) })
		defer e.Close()
		err := errors.Join(e.Sync(t.Context()), f.client(t).Sync(t.Context())) // the second client has no handler
		if err != nil || !slices.Equal(got, []string{"2/a"}) {
			t.Errorf("%v, with the events %v", err, got)
		}
	})
}

func TestUnrequestedReplyEndsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := failing(jute.OpPing, "", func(request) []byte { return request{}.reply(jute.OK, nil) })
		c, err := f.client(t).Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		<-c.Ended()
		_, err = c.Call(t.Context(), jute.OpSync, &jute.Path{Path: "/"})
		wantError(t, err, "responded out of order")
	})
}

func TestChrootPrefixesPaths(t *testing.T) {
	for _, c := range []struct{ chroot, path, want string }{
		{"", "/", "/"}, {"", "/a", "/a"}, {"/kafka", "/", "/kafka"}, {"/kafka", "/a", "/kafka/a"},
	} {
		servers := zkclient.Servers{Chroot: c.chroot}
		if got := servers.At(c.path); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestLiveTreeIsCopiedFromTheRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServers{}
		servers := f.servers()
		servers.Chroot = "/a"
		tree, err := zkclient.ReadLive(t.Context(), servers)
		if err != nil {
			t.Fatal(err)
		}
		wantPaths(t, tree, "/ /a /a/c /b")
		wantNodes(t, tree, map[string]zkclient.Node{
			"/a": {Data: []byte("/a"), ACL: private, Creates: 5, Children: 1, Stat: zkclient.Stat{Czxid: 1}},
		})
		if !tree.Live || tree.Zxid != serverZxid || f.count(jute.OpGetChildren2) != len(fakeTree) {
			t.Errorf("%+v, after %d listings", tree, f.count(jute.OpGetChildren2))
		}
		tree, err = f.client(t).PartialTree(t.Context(), func(path string) bool { return path != "/a" })
		if err != nil {
			t.Fatal(err)
		}
		wantPaths(t, tree, "/ /b")
	})
}

// A copy lacks a znode only if that has been deleted, or is listed as unreadable.
func TestEachFailedReadOfAZnodeIsAccountedFor(t *testing.T) {
	for _, op := range []jute.Op{jute.OpGetData, jute.OpGetACL, jute.OpGetChildren2} {
		for name, c := range map[string]struct {
			response   func(request) []byte
			unreadable []string
			err        string
		}{
			"deleted":      {response: withCode(jute.NoNode)},
			"denied":       {response: withCode(jute.NoAuth), unreadable: []string{"/a"}},
			"server error": {response: withCode(jute.SystemError), err: "cannot read the znode /a: SYSTEMERROR"},
			"empty body":   {response: withCode(jute.OK), err: "truncated record"},
			"outage":       {response: disconnect, err: "no response"},
		} {
			inVirtualTime(t, fmt.Sprint(op, " ", name), func(t *testing.T) {
				tree, err := failing(op, "/a", c.response).client(t).PartialTree(t.Context(), func(path string) bool { return path != "/b" })
				if c.err != "" {
					wantError(t, err, c.err)
					return
				}
				if err != nil || !slices.Equal(tree.Unreadable, c.unreadable) {
					t.Fatalf("%+v, %v", tree, err)
				}
				wantPaths(t, tree, "/")
			})
		}
	}
	inVirtualTime(t, "sync", func(t *testing.T) {
		_, err := failing(jute.OpSync, "/", disconnect).client(t).Tree(t.Context())
		wantError(t, err, "no response")
	})
}

// Without ADMIN permission, ZooKeeper replaces each password digest by "x". A copy would lock its owner out.
func TestZnodeWithAMaskedDigestIsUnreadable(t *testing.T) {
	for scheme, want := range map[string][]string{"digest": {"/b"}, "sasl": nil} {
		inVirtualTime(t, scheme, func(t *testing.T) {
			f := failing(jute.OpGetACL, "/b", func(r request) []byte {
				return r.reply(jute.OK, encode([]jute.ACL{{Perms: 1, Scheme: scheme, ID: "ann:x"}}))
			})
			tree, err := f.client(t).Tree(t.Context())
			if err != nil || !slices.Equal(tree.Unreadable, want) {
				t.Errorf("%+v, %v", tree, err)
			}
		})
	}
}

func TestSequenceCounterOfAZnode(t *testing.T) {
	for name, c := range map[string]struct {
		servers *fakeServers
		want    int32
		err     error
	}{
		"exists":  {&fakeServers{}, 5, nil},
		"missing": {failing(jute.OpExists, "/a", withCode(jute.NoNode)), 0, nil},
		"closed":  {failing(jute.OpExists, "/a", disconnect), 0, io.EOF},
	} {
		inVirtualTime(t, name, func(t *testing.T) {
			e := c.servers.client(t)
			conn, err := e.Conn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			got, err := e.Creates(t.Context(), conn.Call, "/a")
			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("%d, %v", got, err)
			}
		})
	}
}
