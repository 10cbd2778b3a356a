package connlimit

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// Displacement is the last resort of Limit.enter, when a listener is full and no connection is mute or idle
// for long enough. The largest address is the one with the most connections. If most of them belong to one
// application, the victim is one of those. Among the candidates, it is the one whose last request is oldest.

const (
	// guaranteed is the number of connections that an address never loses for being the largest.
	guaranteed = 32
	// sampled bounds the connections that one eviction compares.
	sampled = 1024
	// minUnproven is the least number of mute connections that may have displaced others.
	minUnproven = 16
)

// Identify names the application behind a connection, to tell apart those that share an address.
func (c *conn) Identify(client string) { c.client.Store(&client) }

func (c *conn) clientName() string {
	if name := c.client.Load(); name != nil {
		return *name
	}
	return ""
}

// displaceLocked frees a slot for newcomer at the expense of the address with the most connections,
// and returns the connection that it closed, or nil.
//
// With Config.Wait, newcomer may be from that address itself: if it waited, all other addresses
// would wait behind it in the accept queue.
func (l *Limit) displaceLocked(newcomer *conn) *conn {
	ln := newcomer.from
	// A newcomer has not authenticated. Bounding the mute connections bounds the slots that
	// unauthenticated clients can take from working ones.
	if l.mute.Len() >= max(ln.slotsLocked()/16, minUnproven) {
		return nil
	}
	candidates := l.sampleLargestLocked(ln)
	if len(candidates) == 0 {
		return nil
	}
	if muchSmaller := 2*l.byIP[newcomer.ip] < l.byIP[candidates[0].ip]; !muchSmaller && !l.cfg.Wait {
		return nil
	}
	client, dominant := majorityClient(candidates)
	var victim *conn
	for _, c := range candidates {
		if dominant && c.clientName() != client {
			continue
		}
		if victim == nil || c.lastRequest.Load() < victim.lastRequest.Load() {
			victim = c
		}
	}
	if victim != nil { // nil if the candidates have just changed their names
		l.leaveLocked(victim)
		go victim.Conn.Close() // Close waits for a sendfile that is blocked on the disk
	}
	return victim
}

// sampleLargestLocked returns some connections of the largest address whose slots ln could use.
// Map iteration starts at a random place, which makes the sample.
func (l *Limit) sampleLargestLocked(ln *listener) (sample []*conn) {
	var largest netip.Addr
	most, seen := guaranteed, 0
	for c := range l.all {
		if c.mute != nil || !ln.gainsSlotLocked(c) {
			continue
		}
		if held := l.byIP[c.ip]; held > most {
			largest, most = c.ip, held
			sample = sample[:0]
		}
		if most > guaranteed && c.ip == largest {
			sample = append(sample, c)
		}
		if seen++; seen == sampled {
			break
		}
	}
	return sample
}

// majorityClient returns the application that has more than half of conns.
func majorityClient(conns []*conn) (client string, ok bool) {
	counts := map[string]int{}
	for _, c := range conns {
		name := c.clientName()
		if counts[name]++; 2*counts[name] > len(conns) {
			return name, true
		}
	}
	return "", false
}

func (l *Limit) logDisplaced(c *conn, now time.Time) {
	l.warn(c.from, c.ip, "displaced", now, "connection limit reached: closed a connection of the address that has the most",
		"client", c.clientName())
}

// Usage returns the connections and slots of the port, or of a listener if that is fuller, and the
// addresses with the most connections.
func (l *Limit) Usage() (used, slots int, users []usage.User) {
	l.mu.Lock()
	used, slots = len(l.all), l.cfg.Max
	for _, ln := range l.listeners {
		if own := ln.slotsLocked(); own > 0 && ln.count*slots > used*own {
			used, slots = ln.count, own
		}
	}
	byAddress := make(map[netip.Addr][]*conn, len(l.byIP))
	for c := range l.all {
		byAddress[c.ip] = append(byAddress[c.ip], c)
	}
	l.mu.Unlock()

	counts := map[string]int{}
	for ip, conns := range byAddress {
		name := ip.String()
		if client, _ := majorityClient(conns); client != "" {
			name = fmt.Sprintf("%s, mostly %s", ip, client)
		}
		counts[name] = len(conns)
	}
	return used, slots, usage.Largest(counts)
}

// FullestAddress returns the address that is closest to its own limit, and that limit. The limit is
// 0 without connections.
func (l *Limit) FullestAddress() (address usage.User, most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ip, held := range l.byIP {
		if own := l.perIPLocked(ip); most == 0 || held*most > address.Amount*own {
			address, most = usage.User{Name: ip.String(), Amount: held}, own
		}
	}
	return address, most
}
