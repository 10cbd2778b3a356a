package zkcompat_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Differential tests: each request goes to both a real ZooKeeper and this server. Replies and
// events must match, apart from timestamps and the numbering of zxids and sessions.

// pair is one session on both servers.
type pair struct {
	real, ours *rawClient
	seen       [2]int64 // last zxid of a reply
}

// pairTimeoutMs is the longest that ZooKeeper grants: no session ends because the machine is busy.
const pairTimeoutMs = 40_000

// lockstep drives both servers. fwd and back map their zxids and session IDs one-to-one.
type lockstep struct {
	t         testing.TB
	realAddr  string
	oursAddr  string
	fwd, back map[int64]int64
	log       []string
	unordered bool // events of the current step may come in any order
}

func newLockstep(t testing.TB, realAddr, oursAddr string) *lockstep {
	return &lockstep{t: t, realAddr: realAddr, oursAddr: oursAddr, fwd: map[int64]int64{}, back: map[int64]int64{}}
}

func (w *lockstep) fatalf(format string, args ...any) {
	w.t.Helper()
	tail := w.log
	if len(tail) > 40 {
		tail = tail[len(tail)-40:]
	}
	w.t.Fatalf("%s\nlast steps:\n%s", fmt.Sprintf(format, args...), strings.Join(tail, "\n"))
}

// same checks that ZooKeeper's value r always corresponds to our value o.
func (w *lockstep) same(what string, r, o int64) {
	w.t.Helper()
	if r == 0 || o == 0 {
		if r != o {
			w.fatalf("%s: real %x, ours %x", what, r, o)
		}
		return
	}
	if m, ok := w.fwd[r]; ok && m != o {
		w.fatalf("%s: real %x was ours %x before, now %x", what, r, m, o)
	}
	if m, ok := w.back[o]; ok && m != r {
		w.fatalf("%s: ours %x was real %x before, now %x", what, o, m, r)
	}
	w.fwd[r], w.back[o] = o, r
}

func (w *lockstep) open() *pair {
	w.t.Helper()
	first := jute.ConnectRequest{TimeoutMs: pairTimeoutMs, Password: make([]byte, 16), HasReadOnly: true}
	p := &pair{real: connect(w.t, w.realAddr, first), ours: connect(w.t, w.oursAddr, first)}
	w.same("session", p.real.resp.SessionID, p.ours.resp.SessionID)
	return p
}

// resume reconnects both sides to their sessions.
func (w *lockstep) resume(p *pair) {
	w.t.Helper()
	for i, c := range []*rawClient{p.real, p.ours} {
		_ = c.nc.Close()
		addr := []string{w.realAddr, w.oursAddr}[i]
		n := connect(w.t, addr, jute.ConnectRequest{LastZxidSeen: p.seen[i], TimeoutMs: pairTimeoutMs, SessionID: c.resp.SessionID,
			Password: c.resp.Password, HasReadOnly: true})
		if n.resp.SessionID != c.resp.SessionID || n.resp.TimeoutMs != c.resp.TimeoutMs {
			w.fatalf("resumed %+v as %+v", c.resp, n.resp)
		}
		c.nc = n.nc
	}
}

// call sends a request to both and compares everything up to the replies.
func (w *lockstep) call(p *pair, op jute.Op, rec appender) message {
	w.t.Helper()
	line := fmt.Sprintf("%x %v", p.ours.resp.SessionID, op)
	if m, ok := rec.(*jute.Multi); ok {
		for _, part := range m.Parts {
			line += fmt.Sprintf(" %v %+v", part.Op, part.Record)
		}
	} else {
		line += fmt.Sprintf(" %+v", rec)
	}
	w.log = append(w.log, line)
	var recs [2]appender
	recs[0], recs[1] = rec, rec
	switch s := rec.(type) { // relative to what each side has seen
	case *jute.SetWatches:
		a, b := *s, *s
		a.RelativeZxid, b.RelativeZxid = p.seen[0], p.seen[1]
		recs[0], recs[1] = &a, &b
	case *jute.SetWatches2:
		a, b := *s, *s
		a.RelativeZxid, b.RelativeZxid = p.seen[0], p.seen[1]
		recs[0], recs[1] = &a, &b
	}
	r, re := p.real.call(op, recs[0])
	o, oe := p.ours.call(op, recs[1])
	if w.unordered {
		byText := func(a, b jute.Event) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) }
		slices.SortFunc(re, byText)
		slices.SortFunc(oe, byText)
	}
	if !slices.Equal(re, oe) {
		w.fatalf("events before the reply: real %v, ours %v", re, oe)
	}
	if r.Err != o.Err {
		w.fatalf("real %v, ours %v", r, o)
	}
	for i, z := range []int64{r.Zxid, o.Zxid} {
		if z < p.seen[i] {
			w.fatalf("zxid fell from %x to %x (server %d)", p.seen[i], z, i)
		}
		p.seen[i] = z
	}
	w.compare(op, r, o)
	return o
}

func (w *lockstep) compare(op jute.Op, r, o message) {
	w.t.Helper()
	if r.Err != jute.OK {
		if len(r.body) != len(o.body) && op != jute.OpMultiRead { // ZooKeeper appends partial results, which clients ignore
			w.fatalf("an error's body: real %x, ours %x", r.body, o.body)
		}
		return
	}
	rd, od := jute.NewDecoder(r.body), jute.NewDecoder(o.body)
	if op == jute.OpMulti || op == jute.OpMultiRead {
		w.compareParts(&rd, &od)
	} else {
		w.compareBodies(op, &rd, &od)
	}
	if rd.Len() != 0 || od.Len() != 0 || rd.Err() != nil || od.Err() != nil {
		w.fatalf("rest of the reply: real %d bytes %v, ours %d bytes %v\n%s\n%s", rd.Len(), rd.Err(), od.Len(), od.Err(),
			hex.EncodeToString(r.body), hex.EncodeToString(o.body))
	}
}

// compareParts compares the results of a multi.
func (w *lockstep) compareParts(rd, od *jute.Decoder) {
	w.t.Helper()
	for {
		var ops [2]jute.Op
		var done [2]bool
		var codes [2]jute.Code
		for i, d := range []*jute.Decoder{rd, od} {
			ops[i], done[i], codes[i] = jute.Op(d.Int()), d.Bool(), jute.Code(d.Int())
		}
		if ops[0] != ops[1] || done[0] != done[1] || codes[0] != codes[1] {
			w.fatalf("multi result: real %v, %v, %v, ours %v, %v, %v", ops[0], done[0], codes[0], ops[1], done[1], codes[1])
		}
		if done[0] || rd.Err() != nil || od.Err() != nil {
			return
		}
		w.compareBodies(ops[0], rd, od)
	}
}

// compareBodies compares two successful replies.
func (w *lockstep) compareBodies(op jute.Op, rd, od *jute.Decoder) {
	w.t.Helper()
	switch op {
	case jute.OpError, jute.OpAddWatch:
		if a, b := rd.Int(), od.Int(); a != b {
			w.fatalf("error: real %d, ours %d", a, b)
		}
	case jute.OpGetData:
		if a, b := rd.Bytes(), od.Bytes(); !bytes.Equal(a, b) || (a == nil) != (b == nil) {
			w.fatalf("data: real %q, ours %q", a, b)
		}
	case jute.OpCreate, jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL, jute.OpSync:
		if a, b := rd.String(), od.String(); a != b {
			w.fatalf("path: real %q, ours %q", a, b)
		}
	case jute.OpDescendants:
		if a, b := rd.Int(), od.Int(); a != b {
			w.fatalf("descendants: real %d, ours %d", a, b)
		}
	case jute.OpWhoAmI:
		n, m := rd.Int(), od.Int()
		for range min(n, m) {
			if a, b := rd.String()+":"+rd.String(), od.String()+":"+od.String(); a != b {
				w.fatalf("identity: real %s, ours %s", a, b)
			}
		}
	case jute.OpGetACL:
		if a, b := rd.ACLs(), od.ACLs(); !slices.Equal(a, b) {
			w.fatalf("acl: real %v, ours %v", a, b)
		}
	case jute.OpGetChildren, jute.OpGetChildren2, jute.OpEphemerals:
		a, b := rd.Strings(), od.Strings()
		slices.Sort(a)
		slices.Sort(b)
		if !slices.Equal(a, b) {
			w.fatalf("children: real %q, ours %q", a, b)
		}
	}
	switch op {
	case jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL, jute.OpExists, jute.OpGetData, jute.OpSetData, jute.OpGetACL, jute.OpSetACL, jute.OpGetChildren2:
		w.stats(rd.Stat(), od.Stat())
	}
}

func (w *lockstep) stats(r, o jute.Stat) {
	w.t.Helper()
	w.same("czxid", r.Czxid, o.Czxid)
	w.same("mzxid", r.Mzxid, o.Mzxid)
	w.same("pzxid", r.Pzxid, o.Pzxid)
	w.same("owner", r.EphemeralOwner, o.EphemeralOwner)
	for _, s := range []*jute.Stat{&r, &o} {
		s.Czxid, s.Mzxid, s.Pzxid, s.EphemeralOwner, s.Ctime, s.Mtime = 0, 0, 0, 0, 0, 0
	}
	if r != o {
		w.fatalf("stat: real %+v, ours %+v", r, o)
	}
}

// close ends a session on both servers and checks that the reply comes before the end of the connection.
func (w *lockstep) close(p *pair) {
	w.t.Helper()
	w.call(p, jute.OpClose, nil)
	for _, c := range []*rawClient{p.real, p.ours} {
		if closed, got := c.closed(time.Minute); !closed || len(got) > 0 {
			w.fatalf("after closeSession: closed %v, %v", closed, got)
		}
	}
}

func createReq(path string, data []byte, flags int32) *jute.CreateRequest {
	return &jute.CreateRequest{Path: path, Data: data, ACL: jute.OpenACL, Flags: flags}
}

// compareEdgeCases runs a fixed sequence of requests.
func compareEdgeCases(w *lockstep) {
	a, b := w.open(), w.open()
	call := func(p *pair, op jute.Op, rec appender) { w.t.Helper(); w.call(p, op, rec) }
	path := func(p string) *jute.PathWatch { return &jute.PathWatch{Path: p} }
	watch := func(p string) *jute.PathWatch { return &jute.PathWatch{Path: p, Watch: true} }
	ver := func(p string, v int32) *jute.PathVersion { return &jute.PathVersion{Path: p, Version: v} }

	for _, data := range [][]byte{nil, {}, []byte("x")} { // null, empty, some
		name := fmt.Sprintf("/s%d", len(data))
		if data == nil {
			name = "/snull"
		}
		call(a, jute.OpCreate, createReq(name, data, 0))
		call(a, jute.OpGetData, path(name))
		call(a, jute.OpSetData, &jute.SetDataRequest{Path: name, Data: nil, Version: 0})
		call(a, jute.OpGetData, path(name))
	}
	largest := &jute.SetDataRequest{Path: "/s1", Version: -1}
	largest.Data = make([]byte, jute.MaxFrame-8-len(largest.Append(nil)))
	call(a, jute.OpSetData, largest)
	w.log = nil // keeps the large request out of failure messages
	// Stat counters and the sequence suffix.
	call(a, jute.OpCreate, createReq("/p", nil, 0))
	for _, c := range []string{"/p/a", "/p/b"} {
		call(a, jute.OpCreate, createReq(c, nil, 0))
	}
	call(a, jute.OpDelete, ver("/p/a", -1))
	call(a, jute.OpCreate, createReq("/p/s-", nil, 2))
	call(a, jute.OpExists, path("/p"))
	call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/p/b", Version: -1})
	call(a, jute.OpExists, path("/p"))
	call(a, jute.OpDelete, ver("/p/b", 1))
	call(a, jute.OpExists, path("/p"))
	call(a, jute.OpCreate, createReq("/p/", nil, 2)) // the name is only the sequence number
	call(a, jute.OpCreate, createReq("/p/", nil, 3))
	call(a, jute.OpGetChildren2, path("/p"))
	call(a, jute.OpDelete, ver("/p", -1)) // not empty
	// Errors, in ZooKeeper's order of checks.
	for _, p := range []string{"", "/", "x", "x/y", "/none/y", "/p/", "/p//y", "/p/./y", "/p/.", "/none/.", "/p/..", "/p/a\x00", "/p/\x01",
		"/p/\x7f", "/p/\u0085", "/p/\ue000", "/p/\U0001F600", "/p/ü", "/p/b'topic'", "/p/a\xff", "/snull/child"} {
		for flags := range int32(4) {
			if p == "/" && flags >= 2 { // the root's counter depends on what a server makes at its start
				continue
			}
			call(a, jute.OpCreate, createReq(p, []byte("1"), flags))
		}
		call(a, jute.OpCreate, &jute.CreateRequest{Path: p})
		for _, op := range []jute.Op{jute.OpExists, jute.OpGetData, jute.OpGetChildren, jute.OpGetChildren2} {
			if p != "" && p != "/" { // the root has children of its own
				call(a, op, path(p))
			}
		}
		if p != "/" && p != "" {
			call(a, jute.OpSetData, &jute.SetDataRequest{Path: p, Version: -1})
			call(a, jute.OpSetACL, &jute.SetACLRequest{Path: p, ACL: jute.OpenACL, Version: -1})
			call(a, jute.OpGetACL, &jute.Path{Path: p})
		}
		call(a, jute.OpDelete, ver(p, -1))
		if !strings.Contains(p, "\U0001F600") && !strings.Contains(p, "\xff") { // Java rewrites surrogates and bad UTF-8 where we echo bytes
			call(a, jute.OpSync, &jute.Path{Path: p})
		}
	}
	for _, flags := range []int32{-1, 5, 6, 7, 8, 100, 4} {
		call(a, jute.OpCreate, createReq("/flags", nil, flags))
	}
	call(a, jute.OpExists, path("/flags"))
	// Versions.
	call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/p", Version: 7})
	call(a, jute.OpDelete, ver("/p", 7)) // a wrong version before not empty
	call(a, jute.OpSetACL, &jute.SetACLRequest{Path: "/p", ACL: jute.OpenACL, Version: 7})
	call(a, jute.OpSetACL, &jute.SetACLRequest{Path: "/p", ACL: jute.OpenACL, Version: 0})
	call(a, jute.OpGetACL, &jute.Path{Path: "/p"})
	// ACLs.
	for _, acl := range [][]jute.ACL{nil, {{Perms: 31, Scheme: "world", ID: "x"}}, {{Perms: 31, Scheme: "auth"}}, {{Perms: 31, Scheme: "what"}},
		{{Perms: 31, Scheme: "digest", ID: "nocolon"}}, {{Perms: 31, Scheme: "ip", ID: "300.1.1.1"}},
		{jute.OpenACL[0], {Perms: 31, Scheme: "ip", ID: "127.0.0.1"}, jute.OpenACL[0], {Perms: 31, Scheme: "digest", ID: "u:p"}}} {
		call(a, jute.OpCreate, &jute.CreateRequest{Path: "/acl", ACL: acl})
		call(a, jute.OpSetACL, &jute.SetACLRequest{Path: "/acl", ACL: acl, Version: -1})
	}
	call(a, jute.OpGetACL, &jute.Path{Path: "/acl"})
	// Ephemerals, and the other session's view of them.
	call(b, jute.OpCreate, createReq("/e", nil, 1))
	call(b, jute.OpCreate, createReq("/e/child", nil, 0))
	call(b, jute.OpCreate, createReq("/e/child", nil, 3))
	call(a, jute.OpGetData, watch("/e"))
	call(a, jute.OpGetChildren, watch("/e"))
	call(a, jute.OpExists, watch("/later"))
	call(b, jute.OpCreate, createReq("/later", nil, 1))
	call(a, jute.OpExists, watch("/later"))
	call(a, jute.OpGetData, watch("/none"))
	call(a, jute.OpGetChildren, watch("/none"))
	call(a, jute.OpCreate, createReq("/none", nil, 0)) // no watch was set
	w.unordered = true
	w.close(b)
	call(a, jute.OpExists, path("/e"))
	w.unordered = false
	// A client's own watches come before its replies.
	call(a, jute.OpGetChildren, watch("/p"))
	call(a, jute.OpExists, watch("/p/own"))
	call(a, jute.OpCreate, createReq("/p/own", nil, 0))
	call(a, jute.OpGetData, watch("/p/own"))
	call(a, jute.OpExists, watch("/p/own"))
	call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/p/own", Data: []byte("2"), Version: -1})
	call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/p/own", Data: []byte("2"), Version: -1})
	// Reconnects with setWatches.
	b = w.open()
	call(b, jute.OpGetData, watch("/p/own"))
	w.resume(b)
	call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/p/own", Data: []byte("3"), Version: -1})
	call(a, jute.OpCreate, createReq("/p/own/c", nil, 0))
	call(b, jute.OpSetWatches, &jute.SetWatches{Data: []string{"/p/own", "/p", "/gone"}, Exist: []string{"/p", "/not"}, Child: []string{"/p/own", "/p", "/gone"}})
	call(a, jute.OpCreate, createReq("/not", nil, 0))
	call(b, jute.OpSync, &jute.Path{Path: "/"})
	// Operations added in ZooKeeper 3.5 and later.
	call(a, jute.OpCreate2, createReq("/new", []byte("x"), 0))
	call(a, jute.OpCreate2, createReq("/new", []byte("x"), 0))
	call(a, jute.OpCreate2, createReq("/new/e-", nil, 3))
	call(a, jute.OpCreate2, createReq("/new/flags", nil, 7))
	call(a, jute.OpCreate, createReq("/newer", nil, 1))
	call(b, jute.OpCreate, createReq("/new/b", nil, 1))
	call(a, jute.OpWhoAmI, nil)
	for _, p := range []string{"/new", "/new/b", "/ne", "/none", "new", "/new/", "/p", ""} {
		if p != "" { // the root has other nodes below it
			call(a, jute.OpDescendants, &jute.Path{Path: p})
		}
		call(a, jute.OpEphemerals, &jute.Path{Path: p})
	}
	call(a, jute.OpEphemerals, &jute.Path{Path: "/"})
	call(a, jute.OpGetData, watch("/new"))
	call(a, jute.OpGetChildren, watch("/new"))
	call(a, jute.OpExists, watch("/absent"))
	for _, op := range []jute.Op{jute.OpCheckWatches, jute.OpDropWatches, jute.OpDropWatches} {
		for _, p := range []string{"/new", "/absent", "/new/b"} {
			for typ := int32(0); typ <= 6; typ++ {
				call(a, op, &jute.PathKind{Path: p, Kind: typ})
			}
		}
	}
	call(b, jute.OpSetData, &jute.SetDataRequest{Path: "/new", Version: -1}) // fires no watch
	call(b, jute.OpCreate, createReq("/absent", nil, 0))
	call(a, jute.OpSync, &jute.Path{Path: "/"})
	compareMultis(w, a, b)
	comparePersistentWatches(w, a, b)
	compareContainersAndTTLs(w, a, b)
	compareQuotas(w, a)
	compareConfig(w, a)
	// Truncated bodies, and ping.
	for _, op := range []jute.Op{jute.OpCreate, jute.OpDelete, jute.OpExists, jute.OpGetData, jute.OpSetData, jute.OpGetACL, jute.OpSetACL,
		jute.OpGetChildren, jute.OpGetChildren2, jute.OpSync, jute.OpSetWatches, jute.OpCreate2, jute.OpDescendants, jute.OpEphemerals, jute.OpCheckWatches,
		jute.OpDropWatches, jute.OpMulti, jute.OpMultiRead, jute.OpAddWatch, jute.OpSetWatches2,
		jute.OpContainer, jute.OpCreateTTL, jute.OpDropUnowned} {
		call(a, op, rawBody{0, 0})
		call(a, op, rawBody{0, 0, 0, 9, '/'})
	}
	call(a, jute.OpPing, nil)
	w.close(a)
	w.close(b)
}

func comparePersistentWatches(w *lockstep, a, b *pair) {
	add := func(path string, mode int32) { w.call(b, jute.OpAddWatch, &jute.PathKind{Path: path, Kind: mode}) }
	change := func() {
		for _, p := range []string{"/w/a", "/w/a/b", "/w/a/b/c"} {
			w.call(a, jute.OpCreate, createReq(p, nil, 0))
			w.call(a, jute.OpSetData, &jute.SetDataRequest{Path: p, Version: -1})
			w.call(b, jute.OpSync, &jute.Path{Path: "/"})
		}
		for _, p := range []string{"/w/a/b/c", "/w/a/b", "/w/a"} {
			w.call(b, jute.OpGetData, &jute.PathWatch{Path: p, Watch: true})
			w.call(b, jute.OpGetChildren, &jute.PathWatch{Path: p, Watch: true})
			w.call(a, jute.OpDelete, &jute.PathVersion{Path: p, Version: -1})
			w.call(b, jute.OpSync, &jute.Path{Path: "/"})
		}
	}
	find := func(op jute.Op, path string) {
		for kind := int32(0); kind <= 6; kind++ {
			w.call(b, op, &jute.PathKind{Path: path, Kind: kind})
		}
	}
	w.call(a, jute.OpCreate, createReq("/w", nil, 0))
	for _, mode := range []int32{-1, 0, 1, 2} {
		add("/w/a", mode)
		change()
		find(jute.OpCheckWatches, "/w/a")
	}
	add("/w", 1)
	add("/", 0)
	add("", 0)
	add("no path", 1)
	change()
	w.resume(b)
	change() // nothing is watched any more
	w.call(b, jute.OpSetWatches2, &jute.SetWatches2{Data: []string{"/w"}, Child: []string{"/w"}, Exist: []string{"/w/a"},
		Persistent: []string{"/w/a", "/gone"}, Recursive: []string{"/w/a/b"}})
	change()
	for _, p := range []string{"/w/a", "/w/a/b", "/gone"} {
		find(jute.OpCheckWatches, p)
		find(jute.OpDropWatches, p)
		change()
	}
	add("/", 1)
	change()
	w.call(b, jute.OpDropWatches, &jute.PathKind{Path: "/", Kind: 3})
	change()
}

func ttlReq(path string, flags int32, ttl int64) *jute.CreateTTLRequest {
	return &jute.CreateTTLRequest{CreateRequest: *createReq(path, []byte("ttl"), flags), TTL: ttl}
}

// compareContainersAndTTLs compares container and TTL znodes before they expire.
func compareContainersAndTTLs(w *lockstep, a, b *pair) {
	call := func(op jute.Op, rec appender) { w.t.Helper(); w.call(a, op, rec) }
	call(jute.OpCreate, createReq("/t", nil, 0))
	w.call(b, jute.OpCreate, createReq("/t/eph", nil, 1))
	for flags := int32(-1); flags <= 7; flags++ {
		path := fmt.Sprintf("/t/c%d", flags)
		call(jute.OpContainer, createReq(path, []byte("c"), flags))
		call(jute.OpContainer, createReq(path+"/below", nil, flags))
		call(jute.OpExists, &jute.PathWatch{Path: path})
		if flags > 4 || flags < 0 { // otherwise ZooKeeper creates a znode that it cannot handle
			call(jute.OpCreateTTL, ttlReq(path, flags, -1))
		}
		for _, ttl := range []int64{0, 1, 3_600_000, 1<<40 - 1, 1 << 40} {
			path := fmt.Sprintf("/t/%d-%d", flags, ttl)
			call(jute.OpCreateTTL, ttlReq(path, flags, ttl))
			call(jute.OpExists, &jute.PathWatch{Path: path})
			call(jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: jute.OpCreateTTL, Record: ttlReq(path+"m", flags, ttl)}, {Op: jute.OpCheck, Record: &jute.PathVersion{Path: "/t"}}}})
			call(jute.OpExists, &jute.PathWatch{Path: path + "m"})
		}
		for i, op := range []jute.Op{jute.OpCreate, jute.OpCreate2, jute.OpContainer} {
			path := fmt.Sprintf("/t/m%d-%d", flags, i)
			call(jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: op, Record: createReq(path, nil, flags)}, {Op: jute.OpSetData, Record: &jute.SetDataRequest{Path: "/t", Version: -1}}}})
			call(jute.OpExists, &jute.PathWatch{Path: path})
		}
	}
	for _, path := range []string{"", "/", "/t", "t", "/t/", "/t/none", "/none/x", "/t/c4", "/t/c4/below", "/t/c4", "/t/5-3600000", "/t/eph", "/t/m0-0"} {
		call(jute.OpDropUnowned, &jute.Path{Path: path})
	}
	call(jute.OpGetChildren2, &jute.PathWatch{Path: "/t"})
}

// compareQuotas compares quota usage statistics.
func compareQuotas(w *lockstep, a *pair) {
	create := func(path string, data string) { w.call(a, jute.OpCreate2, createReq(path, []byte(data), 0)) }
	look := func() {
		for _, p := range []string{"/q", "/q/a/b"} {
			w.call(a, jute.OpGetData, &jute.PathWatch{Path: "/zookeeper/quota" + p + "/zookeeper_stats"})
		}
	}
	for _, p := range []string{"/q", "/q/a", "/q/a/b", "/qq"} {
		create(p, "data")
	}
	quota := func(path string) {
		at := "/zookeeper/quota"
		for name := range strings.SplitSeq(path[1:], "/") {
			at += "/" + name
			create(at, "")
		}
		create(at+"/zookeeper_limits", "count=2,bytes=3")
		create(at+"/zookeeper_stats", "count=0,bytes=0")
		look()
	}
	change := func() {
		create("/q/new", "12345")
		create("/q/a/b/new", "1")
		look()
		w.call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/q/new", Data: []byte("123"), Version: -1})
		w.call(a, jute.OpSetData, &jute.SetDataRequest{Path: "/q/a/b", Data: nil, Version: -1})
		look()
		for _, p := range []string{"/q/new", "/q/a/b/new"} {
			w.call(a, jute.OpDelete, &jute.PathVersion{Path: p, Version: -1})
		}
		create("/qq/other", "not counted")
		w.call(a, jute.OpDelete, &jute.PathVersion{Path: "/qq/other", Version: -1})
		look()
	}
	quota("/q")
	change()
	quota("/q/a/b")
	change()
	w.call(a, jute.OpDelete, &jute.PathVersion{Path: "/zookeeper/quota/q/a/b/zookeeper_limits", Version: -1})
	change()
	quota("/none")
	for _, p := range []string{"/zookeeper/quota/q/zookeeper_stats", "/zookeeper/quota", "/zookeeper", "/zookeeper/config"} {
		w.call(a, jute.OpDelete, &jute.PathVersion{Path: p, Version: -1})
	}
	create("/q/uncounted", "")
	compareHardLimits(w, a)
}

// compareHardLimits compares the writes that a quota rejects.
func compareHardLimits(w *lockstep, a *pair) {
	create := func(path string, data string) { w.call(a, jute.OpCreate2, createReq(path, []byte(data), 0)) }
	set := func(path, data string, version int32) {
		w.call(a, jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte(data), Version: version})
	}
	create("/h", "1")
	create("/h/a", "12")
	create("/zookeeper/quota/h", "")
	create("/zookeeper/quota/h/zookeeper_limits", "")
	create("/zookeeper/quota/h/zookeeper_stats", "count=0,bytes=0")
	for _, limits := range []string{
		"count=1,bytes=1", "count=1,bytes=1=;byteHardLimit=-1;countHardLimit=-1", "count=-1,bytes=-1=;byteHardLimit=5;countHardLimit=-1",
		"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3", "count=9,bytes=9=;byteHardLimit=6;countHardLimit=4", "byteHardLimit=2;countHardLimit=1", "",
	} {
		set("/zookeeper/quota/h/zookeeper_limits", limits, -1)
		create("/h/b", "123")
		create("/h/b", "1234567")
		create("/h/c", "")
		create("/h/none/x", "123456789")
		set("/h/a", "123456789", -1)
		set("/h/a", "123456789", 1000)
		set("/h/a", "1", -1)
		set("/h/none", "123456789", -1)
		w.call(a, jute.OpCreate, createReq("/h/s", []byte("1"), jute.FlagSequential))
		w.call(a, jute.OpGetData, &jute.PathWatch{Path: "/zookeeper/quota/h/zookeeper_stats"})
		for _, p := range []string{"/h/b", "/h/c"} {
			w.call(a, jute.OpDelete, &jute.PathVersion{Path: p, Version: -1})
		}
	}
}

// compareConfig compares /zookeeper/config and reconfig. It ignores the Stat, which in ZooKeeper
// belongs to no transaction.
func compareConfig(w *lockstep, a *pair) {
	const path = "/zookeeper/config"
	for op, rec := range inKeyOrder(map[jute.Op]appender{
		jute.OpGetData: &jute.PathWatch{Path: path}, jute.OpGetACL: &jute.Path{Path: path}, jute.OpGetChildren: &jute.PathWatch{Path: path},
		jute.OpSetData:  &jute.SetDataRequest{Path: path, Version: -1},
		jute.OpReconfig: &jute.Reconfig{Joining: "server.2=localhost:2:3;4", Version: -1},
	}) {
		r, _ := a.real.call(op, rec)
		o, _ := a.ours.call(op, rec)
		a.seen[0], a.seen[1] = r.Zxid, o.Zxid
		if stat := 68 * min(len(r.body)/68, 1); r.Err != o.Err || !bytes.Equal(r.body[:len(r.body)-stat], o.body[:len(o.body)-stat]) {
			w.t.Errorf("%v: real %v, ours %v", op, r, o)
		}
	}
}

// compareMultis compares multis, while b watches what they touch.
func compareMultis(w *lockstep, a, b *pair) {
	part := func(op jute.Op, rec jute.Record) jute.Part { return jute.Part{Op: op, Record: rec} }
	create := func(path string, flags int32) jute.Part {
		return part(jute.OpCreate, createReq(path, []byte("m"), flags))
	}
	create2 := func(path string, flags int32) jute.Part {
		return part(jute.OpCreate2, createReq(path, nil, flags))
	}
	remove := func(path string, version int32) jute.Part {
		return part(jute.OpDelete, &jute.PathVersion{Path: path, Version: version})
	}
	check := func(path string, version int32) jute.Part {
		return part(jute.OpCheck, &jute.PathVersion{Path: path, Version: version})
	}
	set := func(path string, version int32) jute.Part {
		return part(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte("set"), Version: version})
	}
	data := func(path string) jute.Part { return part(jute.OpGetData, &jute.PathWatch{Path: path}) }
	list := func(path string) jute.Part {
		return part(jute.OpGetChildren, &jute.PathWatch{Path: path, Watch: true})
	}
	w.call(a, jute.OpCreate, createReq("/m", nil, 0))
	w.call(b, jute.OpCreate, createReq("/m/eph", nil, 1))
	for _, parts := range [][]jute.Part{
		{},
		{create("/m/a", 0), create2("/m/a/b", 0), set("/m/a", 0), set("/m/a", 1), check("/m/a", 2), create("/m/a/s-", 2), create2("/m/a/s-", 3)},
		{create("/m/c", 0), check("/none", 1), create("/m/d", 0)},          // all or nothing
		{create("/m/c", 0), create("/m/c", 0)},                             // exists by now
		{remove("/m/a/b", -1), remove("/m/a", -1)},                         // not empty
		{remove("/m/a/b", -1), create("/m/a/b", 0), create("/m/a/b/c", 0)}, // made again
		{remove("/m/a/b/c", 0), remove("/m/a/b", 7)},                       // another version
		{create2("/m/e", 1), create("/m/e/below", 0)},                      // below an ephemeral
		{create("/m/eph/below", 0)}, {check("/m/a", 2)}, {check("/m/a", 0)}, {check("/none", -1)}, {check("m", -1)}, {check("/m/", -1)},
		{create("/m/none/x", 0), create("/m/c", 0)}, {create("/m//x", 0)}, {create("m", 0)}, {remove("/", -1)}, {set("", -1)}, {remove("/m/../a", -1)},
		{create("/m/f", 0), create("/m/f/", 2), create("/m/f/g", 0), remove("/m/f/g", -1), create("/m/f/n", 2)}, // sequence numbers continue
		{part(jute.OpCreate, &jute.CreateRequest{Path: "/m/acl"})},
		{part(jute.OpCreate, &jute.CreateRequest{Path: "/m/acl", ACL: []jute.ACL{{Perms: 31, Scheme: "what"}}}), create("/m/c", 0)},
		{create("/m/c", 100)}, {create("/m/c", -1)}, {create("/m/c", 0), data("/m")}, {data("/m"), create("/m/c", 0)}, {data("/m")},
		{part(jute.OpExists, &jute.PathWatch{Path: "/m"})}, {part(jute.OpSetACL, &jute.SetACLRequest{Path: "/m", ACL: jute.OpenACL})},
	} {
		w.call(b, jute.OpGetChildren, &jute.PathWatch{Path: "/m", Watch: true})
		w.call(b, jute.OpGetChildren, &jute.PathWatch{Path: "/m/a", Watch: true})
		w.call(b, jute.OpGetData, &jute.PathWatch{Path: "/m/a", Watch: true})
		w.call(b, jute.OpExists, &jute.PathWatch{Path: "/m/a/b", Watch: true})
		w.call(a, jute.OpExists, &jute.PathWatch{Path: "/m/c", Watch: true})
		w.call(a, jute.OpMulti, &jute.Multi{Parts: parts})
		w.call(b, jute.OpSync, &jute.Path{Path: "/"})
	}
	for _, parts := range [][]jute.Part{{}, {data("/m/a"), list("/m/a"), data("/none"), list("/none"), list("/m/eph")}, {create("/m/c", 0)}, {check("/m", -1)}} {
		w.call(a, jute.OpMultiRead, &jute.Multi{Parts: parts})
	}
	w.call(b, jute.OpCreate, createReq("/m/a/unwatched", nil, 0)) // multiRead sets no watches
	w.call(a, jute.OpSync, &jute.Path{Path: "/"})
}

// compareHandshakes compares connect responses, and whether the connection is then closed.
func compareHandshakes(w *lockstep) {
	live := w.open()
	var passwords [2][]byte
	var ids [2]int64
	for name, edit := range inKeyOrder(map[string]func(side int, r *jute.ConnectRequest){
		"short timeout":   func(_ int, r *jute.ConnectRequest) { r.TimeoutMs = 1 },
		"long timeout":    func(_ int, r *jute.ConnectRequest) { r.TimeoutMs = 1 << 30 },
		"no timeout":      func(_ int, r *jute.ConnectRequest) { r.TimeoutMs = 0 },
		"44 bytes":        func(_ int, r *jute.ConnectRequest) { r.HasReadOnly = false },
		"read-only":       func(_ int, r *jute.ConnectRequest) { r.ReadOnly = true },
		"unknown session": func(_ int, r *jute.ConnectRequest) { r.SessionID = 0x1234567 },
		"unknown, short":  func(_ int, r *jute.ConnectRequest) { r.SessionID, r.HasReadOnly = 0x1234567, false },
		"wrong password": func(side int, r *jute.ConnectRequest) {
			r.SessionID, r.Password = ids[side], make([]byte, 16)
		},
		"no password":    func(side int, r *jute.ConnectRequest) { r.SessionID, r.Password = ids[side], nil },
		"ahead":          func(_ int, r *jute.ConnectRequest) { r.LastZxidSeen = 1 << 62 },
		"right password": func(side int, r *jute.ConnectRequest) { r.SessionID, r.Password = ids[side], passwords[side] },
		"right password, longer timeout": func(side int, r *jute.ConnectRequest) {
			r.SessionID, r.Password, r.TimeoutMs = ids[side], passwords[side], 17_000
		},
		"right password, short timeout": func(side int, r *jute.ConnectRequest) {
			r.SessionID, r.Password, r.TimeoutMs = ids[side], passwords[side], 1
		},
	}) {
		target := live
		if strings.HasPrefix(name, "right password") { // shortens the timeout, so the session may expire before the next case
			target = w.open()
		}
		passwords = [2][]byte{target.real.resp.Password, target.ours.resp.Password}
		ids = [2]int64{target.real.resp.SessionID, target.ours.resp.SessionID}
		var resp [2]jute.ConnectResponse
		var failed, ended [2]bool
		for side, addr := range []string{w.realAddr, w.oursAddr} {
			c := dialRaw(w.t, addr)
			req := jute.ConnectRequest{TimeoutMs: 6000, Password: make([]byte, 16), HasReadOnly: true}
			edit(side, &req)
			failed[side] = c.handshake(req) != nil
			resp[side] = c.resp
			if !failed[side] && c.resp.SessionID == 0 {
				ended[side], _ = c.closed(time.Minute)
				if !bytes.Equal(c.resp.Password, make([]byte, 16)) {
					w.t.Errorf("%s: server %d: password %x", name, side, c.resp.Password)
				}
			}
			_ = c.nc.Close()
		}
		r, o := resp[0], resp[1]
		if failed[0] != failed[1] || ended[0] != ended[1] || r.Protocol != o.Protocol || r.TimeoutMs != o.TimeoutMs ||
			(r.SessionID == 0) != (o.SessionID == 0) || len(r.Password) != len(o.Password) || r.HasReadOnly != o.HasReadOnly || r.ReadOnly != o.ReadOnly {
			w.t.Errorf("%s: real %+v (failed %v, ended %v), ours %+v (failed %v, ended %v)", name, r, failed[0], ended[0], o, failed[1], ended[1])
		}
	}
	w.resume(live) // the rejected handshakes did not end it
	// Authentication, and the expansion of the "auth" ACL scheme.
	a := w.open()
	auth := func(p *pair, scheme, id string) {
		w.t.Helper()
		rec := &jute.AuthRequest{Scheme: scheme, Auth: []byte(id)}
		var m [2]message
		for side, c := range []*rawClient{p.real, p.ours} {
			c.sendXid(jute.XidAuth, jute.OpAuth, rec)
			m[side] = c.next()
		}
		if m[0].Xid != m[1].Xid || m[0].Err != m[1].Err || len(m[0].body) != len(m[1].body) {
			w.t.Errorf("auth %s %s: real %v, ours %v", scheme, id, m[0], m[1])
		}
	}
	own := &jute.CreateRequest{Path: "/auth", ACL: []jute.ACL{{Perms: 31, Scheme: "auth"}}}
	w.call(a, jute.OpCreate, own)
	auth(a, "digest", "u:p")
	auth(a, "digest", "v:q")
	w.call(a, jute.OpCreate, own)
	w.call(a, jute.OpGetACL, &jute.Path{Path: "/auth"})
	auth(a, "nothing", "x")
	for side, c := range []*rawClient{a.real, a.ours} {
		if closed, _ := c.closed(time.Minute); !closed {
			w.t.Errorf("server %d did not disconnect after an unknown auth scheme", side)
		}
	}
}

// compareRandom drives three sessions over a small tree.
func compareRandom(w *lockstep, r *rand.Rand, steps int, root string) {
	ps := []*pair{w.open(), w.open(), w.open()}
	w.call(ps[0], jute.OpCreate, createReq(root, nil, 0))
	names := []string{"a", "b", "c"}
	path := func() string {
		p := root
		for range 1 + r.IntN(3) {
			p += "/" + names[r.IntN(len(names))]
		}
		return p
	}
	version := func() int32 { return int32(r.IntN(4) - 1) }
	data := func() []byte { return [][]byte{nil, {}, []byte("d"), []byte("data")}[r.IntN(4)] }
	write := func() jute.Part {
		op := []jute.Op{jute.OpCreate, jute.OpCreate, jute.OpCreate2, jute.OpContainer, jute.OpCreateTTL, jute.OpDelete, jute.OpDelete, jute.OpSetData, jute.OpSetData, jute.OpCheck}[r.IntN(10)]
		switch op {
		case jute.OpContainer:
			return jute.Part{Op: op, Record: createReq(path(), data(), jute.FlagContainer)}
		case jute.OpCreateTTL:
			return jute.Part{Op: op, Record: ttlReq(path(), jute.FlagTTL+int32(r.IntN(2)), 3_600_000)}
		case jute.OpCreate, jute.OpCreate2:
			return jute.Part{Op: op, Record: createReq(path(), data(), int32(r.IntN(4)))}
		case jute.OpSetData:
			return jute.Part{Op: op, Record: &jute.SetDataRequest{Path: path(), Data: data(), Version: version()}}
		}
		return jute.Part{Op: op, Record: &jute.PathVersion{Path: path(), Version: version()}}
	}
	for range steps {
		i := r.IntN(len(ps))
		p := ps[i]
		switch r.IntN(21) {
		case 0, 1, 2, 3, 4, 5, 6, 7:
			if one := write(); one.Op != jute.OpCheck {
				w.call(p, one.Op, one.Record)
			}
		case 20:
			w.call(p, []jute.Op{jute.OpWhoAmI, jute.OpPing}[r.IntN(2)], nil)
		case 19:
			const kept = 1 | 8 | 16 // read and delete, which ZooKeeper skips in setWatches and deleteContainer; admin, to restore access
			list := []jute.ACL{{Perms: kept | r.Int32N(32), Scheme: "world", ID: "anyone"}}
			w.call(p, jute.OpSetACL, &jute.SetACLRequest{Path: path(), ACL: list, Version: version()})
		case 18:
			w.call(p, jute.OpDropUnowned, &jute.Path{Path: path()})
		case 17:
			w.call(p, jute.OpAddWatch, &jute.PathKind{Path: path(), Kind: int32(r.IntN(2))})
		case 16:
			var m, reads jute.Multi
			for range 1 + r.IntN(4) {
				m.Parts = append(m.Parts, write())
				reads.Parts = append(reads.Parts, jute.Part{Op: []jute.Op{jute.OpGetData, jute.OpGetChildren}[r.IntN(2)], Record: &jute.PathWatch{Path: path()}})
			}
			w.call(p, jute.OpMulti, &m)
			w.call(p, jute.OpMultiRead, &reads)
		case 8, 9, 10:
			op := []jute.Op{jute.OpExists, jute.OpGetData}[r.IntN(2)]
			w.call(p, op, &jute.PathWatch{Path: path(), Watch: r.IntN(3) > 0})
		case 11, 12:
			op := []jute.Op{jute.OpGetChildren, jute.OpGetChildren2}[r.IntN(2)]
			w.call(p, op, &jute.PathWatch{Path: path(), Watch: r.IntN(3) > 0})
		case 13:
			w.call(p, []jute.Op{jute.OpGetACL, jute.OpSync, jute.OpDescendants, jute.OpEphemerals}[r.IntN(4)], &jute.Path{Path: path()})
			w.call(p, []jute.Op{jute.OpCheckWatches, jute.OpDropWatches}[r.IntN(2)], &jute.PathKind{Path: path(), Kind: 1 + int32(r.IntN(5))})
		case 14:
			w.resume(p)
			again := jute.SetWatches{Data: []string{path()}, Exist: []string{path()}, Child: []string{path()}}
			if r.IntN(2) > 0 {
				w.call(p, jute.OpSetWatches, &again)
				continue
			}
			w.call(p, jute.OpSetWatches2, &jute.SetWatches2{SetWatches: again, Persistent: []string{path()}, Recursive: []string{path()}})
		case 15:
			if r.IntN(4) > 0 {
				continue
			}
			// Ephemerals are deleted in no fixed order, so their events are compared as sets.
			w.unordered = true
			w.close(p)
			ps[i] = w.open()
			for _, o := range ps {
				w.call(o, jute.OpSync, &jute.Path{Path: "/"})
			}
			w.unordered = false
		}
	}
	for _, p := range ps {
		w.unordered = true
		w.close(p)
	}
	w.unordered = false
}

// realZooKeeper starts ZooKeeper, waits until it accepts sessions, and returns its address.
func realZooKeeper(t *testing.T, settings ...string) string {
	t.Helper()
	real := reference.ZooKeeper(t, settings...).Addr
	for end := time.Now().Add(2 * time.Minute); ; { // ruok is answered a moment before sessions are
		c := dialRaw(t, real)
		if err := c.handshake(jute.ConnectRequest{TimeoutMs: pairTimeoutMs, Password: make([]byte, 16)}); err == nil {
			c.call(jute.OpClose, nil)
			c.closed(time.Minute) // else it is among the connections that `cons` lists
			return real
		} else if time.Now().After(end) {
			t.Fatal("ZooKeeper accepts no sessions:", err)
		}
	}
}

func TestLockStep(t *testing.T) {
	_, ours := serve(t, newFakeLog(t, 3).raise(t, state.MaxLevel).backend(t), func(c *zkcompat.Config) { c.Words = []string{"*"} })
	t.Setenv("JAVA_TOOL_OPTIONS", "-Dznode.container.checkIntervalMs=86400000") // no background deletion of containers
	real := realZooKeeper(t, "extendedTypesEnabled=true", "enforceQuota=true", "forceSync=no")
	w := newLockstep(t, real, ours)
	t.Run("handshakes", func(t *testing.T) { w.t = t; compareHandshakes(w) })
	t.Run("script", func(t *testing.T) { w.t = t; compareEdgeCases(w) })
	t.Run("words", func(t *testing.T) { w.t = t; compareWords(w) })
	seeds, steps := uint64(8), 400
	if os.Getenv("CI") == "true" {
		seeds, steps = 20, 2000
	}
	for seed := range seeds {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			w.t = t
			compareRandom(w, rand.New(rand.NewPCG(seed, 3)), steps, fmt.Sprintf("/r%d", seed))
		})
	}
}
