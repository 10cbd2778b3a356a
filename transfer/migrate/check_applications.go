package migrate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file reports who else uses the ensemble. It needs only the tree that the inspection has read, and one
// four-letter word for each server. An ephemeral znode names its session, and cons names a session's host.

// OtherApplications lists the users of ZooKeeper besides Kafka.
type OtherApplications struct {
	Applications []Application `json:"applications"`
	// OtherSessions are connected, but own none of the ephemeral znodes that were read, so their application is unknown.
	OtherSessions []Session `json:"otherSessions,omitempty"`
	// Unknown says what could not be learned, and why.
	Unknown []string `json:"unknown,omitempty"`
}

// Application is a top-level znode of another application.
type Application struct {
	Path string `json:"path"`
	// StaysInZooKeeper means that --leave-znodes names it. It has then not been read.
	StaysInZooKeeper bool      `json:"staysInZooKeeper,omitempty"`
	Znodes           int       `json:"znodes"`
	Sessions         []Session `json:"sessions"`         // the owners of its ephemeral znodes
	Hidden           []string  `json:"hidden,omitempty"` // the subtrees that ACLs kept from being read
}

// Session is a live ZooKeeper session. Host is the address of its client, or empty if that is unknown.
type Session struct {
	ID         string `json:"id"` // hexadecimal, as in ZooKeeper's log
	Host       string `json:"host,omitempty"`
	Ephemerals int    `json:"ephemeralZnodes,omitempty"`
}

// checkApplications returns nil if only Kafka has znodes.
func (ch *checker) checkApplications(ctx context.Context, in *inspection, findings *Findings) *OtherApplications {
	found := in.cluster.Applications(in.tree)
	if len(found)+len(in.tree.Omitted) == 0 {
		return nil
	}
	addrs := ch.ZooKeeper.Addrs
	if ch.ZooKeeperOnly {
		addrs = []string{ch.Config.ZooKeeperListen}
	}
	addrs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(addrs, publishedServers(in.tree, addrs)))))
	report := describeApplications(found, in.tree, listConnections(ctx, addrs, ch.ZooKeeper.Dial))
	findings.warnOfApplications(found, in.plan)
	return report
}

func (f *Findings) warnOfApplications(found []kafkameta.Application, p plan) {
	var paths []string
	for _, a := range found {
		paths = append(paths, a.Path)
	}
	leave := shell.Option(leaveFlag, strings.Join(slices.Concat(p.LeftZnodes, paths[:min(len(paths), shownApplications)]), ","))
	switch {
	case len(paths) == 0:
	case p.SharedEnsemble:
		f.warn("point their clients at the node's ZooKeeper port, or leave them in ZooKeeper with "+leave,
			"ZooKeeper keeps running, but these znodes of other applications are copied to barnabas (%s)", display.Abbreviate(paths))
	default:
		f.warn("barnabas then serves them, and its restarts and outages are theirs too; to leave ZooKeeper running for them, pass "+leave,
			"other applications have znodes in this ZooKeeper (%s), and the switch replaces it", display.Abbreviate(paths))
	}
}

// publishedServers returns the client addresses in /zookeeper/config that known lacks, because zookeeper.connect
// need not name every server. That znode exists since ZooKeeper 3.5.
func publishedServers(tree *zkclient.Tree, known []string) (addrs []string) {
	for line := range strings.Lines(string(tree.Nodes[state.ServersPath].Data)) {
		_, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		addr := clientAddressOfServer(value)
		if addr == "" {
			continue
		}
		host, port := splitAddress(addr)
		if addr = joinAddress(cmp.Or(host, hostOfServer(value)), port); !slices.Contains(known, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// connections is what the servers report of their clients.
type connections struct {
	hosts            map[int64]string // by session
	listed           []string         // the servers that have reported
	refusing, silent []string         // those that do not allow cons, and those without a usable response
}

// connectionLine matches a connection with a session in the output of cons. Java prints an IPv6 address in
// brackets only since release 14.
var connectionLine = lazyregexp.New(`(?m)^ *[^/\s]*/\[?(\S+?)\]?:\d+\[\d+\]\(.*\bsid=0x([0-9a-f]+)`)

func listConnections(ctx context.Context, addrs []string, secure dialer) connections {
	const limit = 64 << 20 // far above the 300 bytes for each of a server's connections
	responses := make([]string, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() {
			responses[i] = string(fourLetterWord(ctx, zkclient.Dial, addr, "cons", limit))
			if !listsConnections(responses[i]) && !refusesWord(responses[i]) && secure != nil {
				responses[i] = string(fourLetterWord(ctx, secure, addr, "cons", limit)) // the port may need TLS
			}
		})
	}
	asking.Wait()
	c := connections{hosts: map[int64]string{}}
	for i, response := range responses {
		c.add(addrs[i], response)
	}
	return c
}

// listsConnections recognizes the output of cons, which has at least the connection that has asked.
func listsConnections(response string) bool { return strings.Contains(response, "(queued=") }

func refusesWord(response string) bool { return strings.Contains(response, "is not executed") }

func (c *connections) add(addr, response string) {
	switch {
	case listsConnections(response):
		c.listed = append(c.listed, addr)
	case refusesWord(response):
		c.refusing = append(c.refusing, addr)
	default:
		c.silent = append(c.silent, addr)
	}
	for _, match := range connectionLine.FindAllStringSubmatch(response, -1) {
		if session, err := strconv.ParseUint(match[2], 16, 64); err == nil && session != 0 {
			c.hosts[int64(session)] = match[1]
		}
	}
}

func describeApplications(found []kafkameta.Application, tree *zkclient.Tree, c connections) *OtherApplications {
	r := &OtherApplications{}
	session := func(id int64, ephemerals int) Session {
		return Session{ID: fmt.Sprintf("%#x", uint64(id)), Host: c.hosts[id], Ephemerals: ephemerals}
	}
	var hidden []string
	withoutHost := map[int64]bool{}
	for _, a := range found {
		sessions := []Session{}
		for _, id := range slices.Sorted(maps.Keys(a.Ephemerals)) {
			sessions = append(sessions, session(id, a.Ephemerals[id]))
			if c.hosts[id] == "" {
				withoutHost[id] = true
			}
		}
		hidden = append(hidden, a.Hidden...)
		r.Applications = append(r.Applications, Application{Path: a.Path, Znodes: a.Znodes, Sessions: sessions, Hidden: a.Hidden})
	}
	for _, root := range tree.Omitted {
		r.Applications = append(r.Applications, Application{Path: root, StaysInZooKeeper: true, Sessions: []Session{}})
	}
	others := maps.Clone(c.hosts)
	for _, n := range tree.Nodes {
		delete(others, n.Session)
	}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		r.OtherSessions = append(r.OtherSessions, session(id, 0))
	}

	unknown := func(format string, args ...any) { r.Unknown = append(r.Unknown, fmt.Sprintf(format, args...)) }
	if len(hidden) > 0 {
		unknown("the znodes and sessions in %s, which ACLs hide", display.Abbreviate(hidden))
	}
	if len(c.refusing) > 0 {
		unknown("the clients of %s, where 4lw.commands.whitelist does not allow cons", strings.Join(c.refusing, ", "))
	}
	if len(c.silent) > 0 {
		unknown("the clients of %s, which did not respond to cons", strings.Join(c.silent, ", "))
	}
	if len(withoutHost) > 0 && len(c.listed) > 0 {
		unknown("the hosts of %s without a connection to %s", display.Count(len(withoutHost), "session"), strings.Join(c.listed, ", "))
	}
	return r
}

// shownApplications limits the text report. Those with the most sessions come first.
const shownApplications = 30

func (r *OtherApplications) print(w io.Writer) {
	if r == nil {
		return
	}
	all := slices.Clone(r.Applications)
	slices.SortStableFunc(all, func(a, b Application) int { return len(b.Sessions) - len(a.Sessions) })
	fmt.Fprintln(w, "\nOTHER APPLICATION\tZNODES\tLIVE SESSIONS\tHOSTS")
	for _, a := range all[:min(len(all), shownApplications)] {
		switch {
		case a.StaysInZooKeeper:
			fmt.Fprintf(w, "%s\t-\t-\tnot read, because it stays in ZooKeeper\n", a.Path)
		case len(a.Hidden) > 0:
			fmt.Fprintf(w, "%s\tat least %d\tat least %d\t%s\n", a.Path, max(a.Znodes, 1), len(a.Sessions), describeHosts(a.Sessions))
		default:
			fmt.Fprintf(w, "%s\t%d\t%d\t%s\n", a.Path, a.Znodes, len(a.Sessions), describeHosts(a.Sessions))
		}
	}
	if len(all) > shownApplications {
		fmt.Fprintf(w, "and %d more; -o json lists all\n", len(all)-shownApplications)
	}
	fmt.Fprintln(w, "A session counts for the application in which it owns an ephemeral znode.")
	if len(r.OtherSessions) > 0 {
		fmt.Fprintf(w, "Of no known application: %s from %s\n", display.Count(len(r.OtherSessions), "session"), describeHosts(r.OtherSessions))
	}
	for _, what := range r.Unknown {
		fmt.Fprintf(w, "Unknown: %s\n", what)
	}
}

func describeHosts(sessions []Session) string {
	var hosts []string
	for _, s := range sessions {
		hosts = append(hosts, cmp.Or(s.Host, "unknown"))
	}
	slices.Sort(hosts)
	return cmp.Or(display.Abbreviate(slices.Compact(hosts)), "-")
}
