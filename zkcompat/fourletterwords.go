package zkcompat

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// zooKeeperVersion has a build date because parsers of srvr require one. Builds are reproducible and have none, so it is the epoch.
const zooKeeperVersion = "3.9.5-barnabas, built on 01/01/1970 00:00 GMT"

// words maps four-letter words to their handlers (org.apache.zookeeper.server.command).
var words = map[string]func(s *Server, c *conn, b *bytes.Buffer){
	"ruok": func(_ *Server, _ *conn, b *bytes.Buffer) { b.WriteString("imok") },
	"isro": func(s *Server, _ *conn, b *bytes.Buffer) {
		if s.readOnly() {
			b.WriteString("ro")
		} else {
			b.WriteString("rw")
		}
	},
	"srvr": func(s *Server, _ *conn, b *bytes.Buffer) { s.status(b, false) },
	"stat": func(s *Server, _ *conn, b *bytes.Buffer) { s.status(b, true) },
	"mntr": func(s *Server, _ *conn, b *bytes.Buffer) {
		for _, f := range s.monitor() {
			fmt.Fprintf(b, "zk_%s\t%v\n", f.long, f.value)
		}
	},
	"conf": func(s *Server, _ *conn, b *bytes.Buffer) { writeLines(b, s.settings()) },
	"envi": func(_ *Server, _ *conn, b *bytes.Buffer) {
		b.WriteString("Environment:\n")
		writeLines(b, environment())
	},
	"cons": func(s *Server, _ *conn, b *bytes.Buffer) {
		s.eachConn(func(c *conn) { c.describe(b, false) })
		b.WriteString("\n")
	},
	"dump": (*Server).dump,
	"wchs": func(s *Server, _ *conn, b *bytes.Buffer) {
		holders, paths, all := s.watches.sizes()
		fmt.Fprintf(b, "%d connections watching %d paths\nTotal watches:%d\n", holders, paths, all)
	},
	"wchc": func(s *Server, _ *conn, b *bytes.Buffer) { writeLists(b, s.watches.bySession()) },
	"wchp": func(s *Server, _ *conn, b *bytes.Buffer) { writeLists(b, s.watches.byPath()) },
	"crst": func(s *Server, _ *conn, b *bytes.Buffer) {
		s.resetConns()
		b.WriteString("Connection stats reset.\n")
	},
	"srst": func(s *Server, _ *conn, b *bytes.Buffer) {
		s.resetServer()
		b.WriteString("Server stats reset.\n")
	},
	"dirs": nil, "gtmk": nil, "hash": nil, "stmk": nil, // ZooKeeper internals: always rejected
}

// defaultWords is the default whitelist. It omits wchc and wchp, whose output can be huge.
var defaultWords = []string{"conf", "cons", "crst", "dump", "envi", "isro", "mntr", "ruok", "srst", "srvr", "stat", "wchs"}

// serveFourLetterWord handles a four-letter word, which arrives in place of the first frame's length. It returns
// false if first is not one.
func (s *Server) serveFourLetterWord(c *conn, first uint32) bool {
	name := string(binary.BigEndian.AppendUint32(nil, first))
	say, known := words[name]
	if !known {
		return false
	}
	allowed := name == "srvr" || slices.Contains(s.cfg.Words, name) || slices.Contains(s.cfg.Words, "*") // zkServer.sh needs srvr
	if say == nil || !allowed {
		c.out.sendAndClose([]byte(name + " is not executed because it is not in the whitelist.\n"))
		return true
	}
	if need, lacks := c.perms.missingWordPermission(name); lacks {
		who := c.perms.who.Load()
		s.logLimited(slog.LevelWarn, logKey{host: who.Host, why: "denied " + name}, "not authorized",
			"principal", who.Principal, "remote", c.nc.RemoteAddr(), "word", name, "needs", need)
		c.out.sendAndClose(fmt.Appendf(nil, "%s is not executed because %s lacks the permission %v.\n", name, who.Principal, need))
		return true
	}
	s.limitListings(c.ctx, longName(name), func() {
		var b bytes.Buffer
		say(s, c, &b)
		c.out.sendAndClose(b.Bytes())
	})
	return true
}

// mode returns this node's role in ZooKeeper's terms.
func (s *Server) mode(v *state.View) string {
	brokers := 0
	v.Brokers(func(*state.Broker) bool { brokers++; return true })
	leader, _ := v.Controller()
	switch {
	case s.readOnly():
		return "read-only"
	case brokers < 2 || s.cfg.Self == nil:
		return "standalone"
	case s.cfg.Self() == leader:
		return "leader"
	}
	return "follower"
}

func (s *Server) status(b *bytes.Buffer, clients bool) {
	st, v := s.Stats(), s.published().State()
	fmt.Fprintf(b, "Zookeeper version: %s\n", zooKeeperVersion)
	if clients {
		b.WriteString("Clients:\n")
		s.eachConn(func(c *conn) { c.describe(b, true) })
		b.WriteString("\n")
	}
	fmt.Fprintf(b,
		"Latency min/avg/max: %d/%s/%d\nReceived: %d\nSent: %d\nConnections: %d\nOutstanding: %d\nZxid: 0x%x\nMode: %s\nNode count: %d\n",
		st.Fastest.Milliseconds(), st.averageMs(), st.Slowest.Milliseconds(), st.Received-s.stats.receivedBefore.Load(), st.Sent-s.stats.sentBefore.Load(),
		st.Connections, st.Outstanding, uint64(st.Zxid), s.mode(v), v.Nodes())
}

// outstanding counts the queued requests of all connections.
func (s *Server) outstanding() (n int) {
	s.eachConn(func(c *conn) {
		c.mu.Lock()
		n += len(c.queue.requests)
		c.mu.Unlock()
	})
	return n
}

// dump lists the sessions and ephemeral znodes of the whole cluster.
func (s *Server) dump(_ *conn, b *bytes.Buffer) {
	v := s.published().State()
	fmt.Fprintf(b, "SessionTracker dump:\nGlobal Sessions(%d):\n", v.SessionCount())
	v.Sessions(func(row *state.Session) bool {
		fmt.Fprintf(b, "0x%x\t%dms\n", uint64(row.ID), row.TimeoutMs)
		return true
	})
	owners := ephemeralsByOwner(v)
	fmt.Fprintf(b, "ephemeral nodes dump:\nSessions with Ephemerals (%d):\n", len(owners))
	for _, owner := range slices.Sorted(maps.Keys(owners)) {
		fmt.Fprintf(b, "0x%x:\n", uint64(owner))
		for _, path := range owners[owner] {
			fmt.Fprintf(b, "\t%s\n", path)
		}
	}
}

// ephemeralsByOwner returns the paths of all ephemeral znodes.
func ephemeralsByOwner(v *state.View) map[id.SessionID][]string {
	owners := brokerEphemerals(v)
	v.Sessions(func(row *state.Session) bool {
		if paths := v.Ephemerals(row.ID); len(paths) > 0 {
			owners[row.ID] = paths
		}
		return true
	})
	return owners
}

// brokerEphemerals returns the znodes that brokers own without a session. Health checks look for them in the output of dump.
func brokerEphemerals(v *state.View) map[id.SessionID][]string {
	owners := map[id.SessionID][]string{}
	if z, ok := v.Znode("/controller"); ok {
		owners[z.Stat.Session()] = []string{"/controller"}
	}
	v.Brokers(func(b *state.Broker) bool {
		if owner := b.Stat.Session(); b.Visible {
			owners[owner] = append(owners[owner], fmt.Sprintf("/brokers/ids/%d", b.ID))
		}
		return true
	})
	return owners
}

func writeLines(b *bytes.Buffer, figures []metric) {
	for _, f := range figures {
		fmt.Fprintf(b, "%s=%v\n", f.short, f.value)
	}
}

func writeLists[K cmp.Ordered, V any](b *bytes.Buffer, lists map[K][]V) {
	for _, k := range slices.Sorted(maps.Keys(lists)) {
		fmt.Fprintln(b, k)
		for _, v := range lists[k] {
			fmt.Fprintf(b, "\t%v\n", v)
		}
	}
	b.WriteString("\n")
}
