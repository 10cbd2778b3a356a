package lease

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// brokerProcess is a node's volatile broker and controller state in the lease model (see
// model_world_test.go). A report is a broker's heartbeat to the Raft leader. Branches on w.plant
// are deliberate bugs that the model must detect.
type brokerProcess struct {
	lease    Lease
	lastSent time.Duration // when the last heartbeat was sent
	parts    []*replica

	book       *Book         // of the controller, nil unless it runs
	began      time.Duration // the world's time at which the controller started
	pending    []report
	confirming bool
	probing    map[int]bool
}

type report struct {
	from        int
	process     int
	brokerEpoch id.BrokerEpoch
	applied     id.Index
	sent        time.Duration
	voted       id.Term
}

type replica struct {
	past    Following
	epoch   int // leader epoch
	leading *Leading
	adding  map[int]bool          // followers proposed for the ISR
	seen    map[int]time.Duration // arrival of each follower's last fetch
	fetchNo int                   // identifies the current fetch loop
	stamped bool
	stamp   time.Duration
}

func newBroker(n *node) brokerProcess {
	b := brokerProcess{probing: map[int]bool{}}
	for range n.w.nparts {
		b.parts = append(b.parts, &replica{epoch: -1, past: NewFollowing(n.clock())})
	}
	return b
}

func (n *node) startBroker() {
	n.every(200*time.Millisecond, n.register)
	n.every(ReportEvery, n.report)
	n.every(100*time.Millisecond, n.maintainISR)
}

func (n *node) every(d time.Duration, f func()) {
	f()
	n.after(d, func() { n.every(d, f) })
}

// registered reports whether the applied state has a live registration of this process.
func (n *node) registered() bool {
	row := n.st.brokers[n.id]
	return row.live && row.nonce == n.process
}

func (n *node) propose(c command) {
	if n.leader < 0 {
		return
	}
	n.w.send(n.id, n.leader, func(l *node) {
		if l.role == "leader" {
			l.appendLocal(c)
		}
	})
}

// register proposes a registration. A fenced broker does so only after applying its fencing, which
// ends its leaderships.
func (n *node) register() {
	if !n.registered() {
		n.propose(command{kind: "register", broker: n.id, nonce: n.process})
	}
}

// report sends one heartbeat, with optional pauses where the real goroutine could be descheduled.
func (n *node) report() {
	if n.leader < 0 || !n.registered() {
		return
	}
	leader, r := n.leader, report{from: n.id, process: n.process, brokerEpoch: n.st.brokers[n.id].brokerEpoch}
	votes := n.lease.Votes(n.lastSent)
	if n.w.plant.voteBeforeLease {
		r.voted = n.ownVote()
	}
	n.afterHeartbeatDelay(func() {
		r.sent = n.clock()
		n.lastSent = max(n.lastSent, r.sent)
		n.afterHeartbeatDelay(func() {
			if !n.w.plant.voteBeforeLease && (votes || n.w.plant.voteOfAnotherTerm || n.w.plant.voteReplayed || n.w.plant.nonvoterVotes) {
				r.voted = n.ownVote()
			}
			r.applied = id.Index(n.applied)
			n.sendReport(leader, r, 10)
		})
	})
}

// afterHeartbeatDelay runs f after the injected scheduling delay, or at once if there is none.
func (n *node) afterHeartbeatDelay(f func()) {
	if d := n.w.heartbeatDelay[n.id]; d > 0 {
		n.after(n.w.between(d*9/10, d), f)
		return
	}
	f()
}

// ownVote models raftmeta's Prover.Vote: the term that this voter confirms in a heartbeat.
func (n *node) ownVote() id.Term {
	switch {
	case n.votes() && !n.w.plant.voteForgotten:
		n.confirm(n.term)
	case !n.votes() && !n.w.plant.nonvoterVotes:
		return 0
	}
	return id.Term(n.term)
}

func (n *node) sendReport(leader int, r report, again int) {
	n.w.send(n.id, leader, func(l *node) { l.handleReport(r) })
	if n.w.plant.voteReplayed && again > 0 {
		n.after(400*time.Millisecond, func() {
			r.sent, r.applied = n.clock(), id.Index(n.applied)
			n.sendReport(leader, r, again-1)
		})
	}
}

func (n *node) handleReport(r report) {
	row := n.st.brokers[r.from]
	if n.book == nil || row.brokerEpoch != r.brokerEpoch || !row.live {
		return
	}
	n.book.Heard(bid(r.from), r.applied, n.clock())
	if n.w.plant.grantWithoutProof || n.carried(r) {
		n.grantLeases([]report{r})
		return
	}
	n.pending = append(n.pending, r)
	n.confirmPending()
}

// carried reports whether the heartbeat's vote and the leader's form a quorum. It models the fast
// path of raftmeta's Prover.ProveWith.
func (n *node) carried(r report) bool {
	var config []int
	for i := range n.voters() {
		config = append(config, i)
	}
	if n.w.plant.nonvoterVotes && !slices.Contains(config, r.from) {
		config[2] = r.from
		if n.id == 2 {
			config[0] = n.id
		}
	}
	if n.w.plant.voteOfAnotherTerm && r.voted != 0 {
		r.voted = id.Term(n.term)
	}
	if !Carried(r.voted, id.Term(n.term), r.from, n.id, config) {
		return false
	}
	if n.w.plant.voteForgotten {
		return true
	}
	_, ok := n.confirm(n.term)
	return ok
}

// confirmPending confirms leadership with a quorum, then acknowledges the heartbeats that arrived
// before the round began.
func (n *node) confirmPending() {
	if n.confirming || len(n.pending) == 0 {
		return
	}
	n.confirming = true
	term, batch := n.term, n.pending
	n.pending = nil
	done := false
	end := func() {
		if !done && n.term == term && n.book != nil {
			done, n.confirming = true, false
			n.confirmPending()
		}
	}
	n.confirmLeadership(term, func() {
		n.grantLeases(batch)
		end()
	})
	n.after(300*time.Millisecond, end)
}

func (n *node) grantLeases(batch []report) {
	for _, r := range batch {
		if n.book == nil || n.st.brokers[r.from].brokerEpoch != r.brokerEpoch || !n.st.brokers[r.from].live {
			continue
		}
		if !n.w.plant.grantToUninformed && !n.book.MayGrant(bid(r.from), r.applied) {
			continue
		}
		n.w.send(n.id, r.from, func(b *node) {
			if b.process != r.process {
				return
			}
			if b.w.plant.leaseFromReceipt {
				r.sent = b.clock()
			}
			b.lease.Answered(r.sent)
		})
	}
}

// ---- the controller on the Raft leader ----

func (n *node) startController(term int, b *Book) {
	n.book, n.pending, n.confirming, n.probing = b, nil, false, map[int]bool{}
	n.began, b.Predecessor = n.w.now(), bid(n.st.predecessor)
	n.voting = NewVoting(n.clock(), n.voters())
	n.controller(term)
}

func (n *node) controller(term int) {
	if n.book == nil || n.term != term || n.role != "leader" {
		return
	}
	n.after(50*time.Millisecond, func() { n.controller(term) })
	for i, row := range n.st.brokers {
		silent := n.book.Silent(bid(i), n.clock())
		if n.w.plant.hastyTerm || n.w.plant.oldControllers {
			silent = n.clock() >= n.book.ExpiredAt(bid(i))
		}
		if row.live && silent {
			n.checkPatience(i)
			n.fence(i, row.brokerEpoch, false)
		}
	}
}

func (n *node) fence(b int, brokerEpoch id.BrokerEpoch, knownDead bool) {
	if n.book == nil || n.probing[b] {
		return
	}
	n.probing[b] = true
	term := n.term
	done := n.book.Hold(bid(b))
	n.w.logf("node %d fences %d, proven %v", n.id, b, knownDead)
	at := n.appendLocal(command{kind: "fence", broker: b, brokerEpoch: brokerEpoch, knownDead: knownDead, term: term})
	n.waitApply[at] = func() {
		n.probing[b] = false
		done(id.Index(at))
	}
}

// move transfers a partition's leadership from a live leader to a random ISR member.
func (n *node) move(p int) {
	r := n.st.parts[p]
	var to []int
	for _, x := range r.isr {
		if x != r.leader && n.st.brokers[x].live {
			to = append(to, x)
		}
	}
	if n.book == nil || len(to) == 0 || r.leader < 0 {
		return
	}
	n.moveTo(p, to[n.w.rng.IntN(len(to))])
}

func (n *node) moveTo(p, leader int) {
	r := n.st.parts[p]
	n.w.logf("node %d moves partition %d from %d to %d", n.id, p, r.leader, leader)
	done := n.book.Hold(bid(r.leader))
	at := n.appendLocal(command{kind: "elect", part: p, partitionEpoch: r.partitionEpoch, leader: leader, term: n.term})
	n.waitApply[at] = func() { done(id.Index(at)) }
}

// suspect probes broker b after the connection to it has broken.
func (n *node) suspect(b int) {
	if n.book != nil && n.st.brokers[b].live {
		row := n.st.brokers[b]
		n.probe(b, func() { n.fence(b, row.brokerEpoch, true) })
	}
	if n.votes() && n.leader == b {
		n.probe(b, func() {
			if n.leader == b && n.role == "follower" {
				n.resetTimeout()
				n.campaign(true, b)
			}
		})
	}
	for p := range n.parts {
		n.probeFor(p, b)
	}
}

// ---- partitions ----

// reconcile assumes the partition roles that the last applied entry changed.
func (n *node) reconcile(before []partRow) {
	for p, r := range n.st.parts {
		rep := n.parts[p]
		if rep.epoch == r.epoch && before[p].leader == r.leader || !slices.Contains(r.replicas, n.id) {
			continue
		}
		if !n.registered() && r.leader == n.id { // replayed entry from before the restart
			continue
		}
		rep.epoch, rep.leading, rep.stamped, rep.adding, rep.seen = r.epoch, nil, false, map[int]bool{}, map[int]time.Duration{}
		rep.fetchNo++
		switch {
		case r.leader == n.id:
			n.takeOver(p, r)
		case r.leader >= 0:
			n.fetch(p, rep.fetchNo)
		}
	}
}

func (n *node) takeOver(p int, r partRow) {
	rep := n.parts[p]
	from := TakeoverFrom{Grace: r.grace}
	for _, x := range r.replicas {
		if x != n.id {
			from.Others = append(from.Others, bid(x))
			if n.st.brokers[x].live {
				from.Live = append(from.Live, bid(x))
			}
		}
	}
	if n.w.plant.leaderServesAtOnce {
		from = TakeoverFrom{}
	}
	rep.leading = NewLeading(&rep.past, from, n.clock())
	n.w.logf("node %d leads partition %d at epoch %d, isr %v, grace %v, waits %v", n.id, p, r.epoch, r.isr, r.grace, rep.leading.Waits())
	for _, b := range rep.leading.Waits() {
		n.probeFor(p, int(b))
	}
}

func (n *node) member(b int) Member { return Member{bid(b), n.st.brokers[b].brokerEpoch} }

// appendOthers appends the other replicas that could become the leader of p.
func (n *node) appendOthers(ms []Member, p int) []Member {
	for x := range brokers {
		if x != n.id && (slices.Contains(n.st.parts[p].isr, x) || slices.Contains(n.st.parts[p].eligible, x) || n.parts[p].adding[x]) {
			ms = append(ms, n.member(x))
		}
	}
	return ms
}

func (n *node) mayServe(p int) bool {
	_, may := n.parts[p].leading.MayServe(n.clock(), n.lease, n.appendOthers(make([]Member, 0, replicas), p))
	return may
}

// acknowledgesAlone reports whether the leader of p would acknowledge an acks=1 write that an electable
// follower lacks.
func (n *node) acknowledgesAlone(p int) bool {
	others := n.appendOthers(make([]Member, 0, replicas), p)
	_, held := n.lease.Held(n.clock())
	if n.w.plant.acksOnFetches {
		_, held = n.parts[p].leading.Held(n.clock(), n.lease, others)
	}
	return held && len(others) > 0
}

func (n *node) fetch(p, no int) {
	rep := n.parts[p]
	if rep.fetchNo != no {
		return
	}
	leader, epoch, me := n.st.parts[p].leader, rep.epoch, n.member(n.id)
	if !n.registered() {
		n.after(100*time.Millisecond, func() { n.fetch(p, no) })
		return
	}
	stamp, stamped := rep.stamp, rep.stamped
	answered, process := false, n.process
	n.w.send(n.id, leader, func(l *node) {
		l.fetched(p, epoch, me, stamp, stamped, func(stamp time.Duration, taken bool) {
			l.w.send(l.id, n.id, func(*node) {
				if n.process != process || rep.epoch != epoch || rep.leading != nil || answered {
					return
				}
				answered = true
				if !taken {
					n.after(n.w.between(10*time.Millisecond, 250*time.Millisecond), func() { n.fetch(p, no) })
					return
				}
				rep.stamp, rep.stamped = stamp, true
				rep.past.Sent(bid(leader), n.clock())
				n.after(5*time.Millisecond, func() { n.fetch(p, no) })
			})
		})
	})
	n.after(Duration, func() {
		if !answered {
			answered = true
			n.fetch(p, no)
		}
	})
}

// fetched handles a fetch on the leader as a long poll. The response carries its send time.
func (n *node) fetched(p, epoch int, m Member, stamp time.Duration, stamped bool, reply func(stamp time.Duration, taken bool)) {
	rep := n.parts[p]
	if rep.leading == nil || rep.epoch != epoch {
		reply(0, false)
		return
	}
	now := n.clock()
	if n.w.plant.fetchFromReceipt {
		stamp, stamped = now, true
	}
	rep.leading.Fetched(m, stamp, stamped, now)
	rep.seen[int(m.Broker)] = now
	n.after(n.w.between(time.Millisecond, Duration*2/3), func() {
		if rep.leading != nil && rep.epoch == epoch {
			reply(n.clock(), true)
		}
	})
}

// maintainISR probes silent followers, and proposes ISR changes, which also clear the grace flag.
func (n *node) maintainISR() {
	for p, rep := range n.parts {
		if rep.leading == nil {
			continue
		}
		row, now := n.st.parts[p], n.clock()
		for _, m := range n.appendOthers(nil, p) {
			if now-rep.seen[int(m.Broker)] > 400*time.Millisecond {
				n.probeFor(p, int(m.Broker))
			}
		}
		for _, b := range rep.leading.Waits() {
			n.probeFor(p, int(b))
		}
		if !n.mayServe(p) || !n.registered() {
			continue
		}
		isr := []int{n.id}
		for _, x := range row.replicas {
			age := now - rep.seen[x]
			if x != n.id && n.st.brokers[x].live && (slices.Contains(row.isr, x) && age < 1200*time.Millisecond || age < 300*time.Millisecond) {
				isr = append(isr, x)
			}
		}
		if !row.grace && len(isr) == len(row.isr) && !slices.ContainsFunc(isr, func(x int) bool { return !slices.Contains(row.isr, x) }) {
			continue
		}
		c := command{kind: "alter", broker: n.id, brokerEpoch: n.member(n.id).Epoch, part: p, epoch: row.epoch, partitionEpoch: row.partitionEpoch, isr: isr}
		for _, x := range isr {
			c.isrEpochs = append(c.isrEpochs, n.member(x).Epoch)
			if !slices.Contains(row.isr, x) {
				rep.adding[x] = true
			}
		}
		n.propose(c)
	}
}

// probeFor checks whether replica b is dead, so that the leader of p can stop waiting for it.
func (n *node) probeFor(p, b int) {
	rep := n.parts[p]
	if rep.leading == nil {
		return
	}
	epoch, m, asked := rep.epoch, n.member(b), n.clock()
	n.probe(b, func() {
		if rep.leading == nil || rep.epoch != epoch {
			return
		}
		rep.leading.Gone(m.Broker)
		if n.w.plant.refusalRenews {
			rep.leading.fetchers[m.Broker] = &fetcher{epoch: m.Epoch, stamped: true, stamp: asked}
		}
	})
}
