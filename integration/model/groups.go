package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// groupRequest is a client request that a node forwards to the group coordinator and retries across
// failovers, as groupcoord.Client does.
type groupRequest struct {
	n      *node
	r      core.Request
	begun  time.Duration
	answer func(*reply)
	over   bool
	tries  int    // number of the current attempt; earlier ones are ignored
	cancel func() // cancels the latest attempt
}

// askGroups forwards a request, retrying until stop is called. It calls answer once this node has
// applied the index of the reply.
func (n *node) askGroups(r core.Request, answer func(*reply)) (stop func()) {
	q := &groupRequest{n: n, r: r, begun: n.clock(), answer: answer, cancel: func() {}}
	q.try()
	return func() {
		if !q.over {
			q.over = true
			q.cancel()
		}
	}
}

// keepAliveTimeout is how long a broken inter-node connection may go undetected (keepAlive in
// cluster/config.go).
const keepAliveTimeout = 10 * time.Second

// try sends the request to the known Raft leader.
func (q *groupRequest) try() {
	q.tries++
	n, try, asked := q.n, q.tries, q.n.leader
	if asked == nobody {
		q.again(try)
		return
	}
	l, r := n.w.cluster[asked], q.r
	r.Waited = n.clock() - q.begun
	n.askOr(&l.machine, func(answer func(func())) {
		heard := func(re *reply) { answer(func() { q.handleReply(try, re) }) }
		if l.term == nil {
			heard(nil)
			return
		}
		end := l.term.request(r, heard)
		q.cancel = func() { n.send(&l.machine, end) }
	}, func() {
		n.after(n.w.between(0, keepAliveTimeout), func() {
			if !q.over && q.tries == try {
				q.cancel()
				q.again(try)
			}
		})
	})
	q.watch(try, l, l.process)
}

// again retries after a pause. It sets Repeat, since the previous attempt may have taken effect.
func (q *groupRequest) again(try int) {
	q.n.after(50*time.Millisecond, func() {
		if !q.over && q.tries == try {
			q.r.Repeat = true
			q.try()
		}
	})
}

// watch abandons an attempt when the leader changes or restarts.
func (q *groupRequest) watch(try int, asked *node, process int) {
	q.n.after(200*time.Millisecond, func() {
		switch {
		case q.over || q.tries != try:
		case q.n.leader != asked.number && q.n.leader != nobody, asked.process != process && asked.term != nil:
			q.cancel()
			q.again(try)
		default:
			q.watch(try, asked, process)
		}
	})
}

func (q *groupRequest) handleReply(try int, re *reply) {
	switch {
	case q.over || q.tries != try:
	case re == nil:
		q.again(try)
	case q.n.view.Index() < re.index:
		q.n.after(5*time.Millisecond, func() { q.handleReply(try, re) })
	default:
		q.over = true
		q.answer(re)
	}
}
