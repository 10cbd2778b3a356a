package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// inquiry is a request that a node has the group coordinator answer for a client, over fail-overs, as groupcoord.Client does.
type groupRequest struct {
	n      *node
	r      core.Request
	begun  time.Duration
	answer func(*reply)
	over   bool
	tries  int    // only the last one counts
	cancel func() // that one
}

// askGroups answers when this node's state shows what the coordinator says. It goes on until stop is called.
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

// keptAlive is how long a node may take a broken connection to another one for a good one (keepAlive in cluster/config.go).
const keptAlive = 10 * time.Second

// try asks whoever leads.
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
		heard := func(re *reply) { answer(func() { q.heard(try, re) }) }
		if l.term == nil {
			heard(nil)
			return
		}
		end := l.term.request(r, heard)
		q.cancel = func() { n.send(&l.machine, end) }
	}, func() {
		n.after(n.w.between(0, keptAlive), func() {
			if !q.over && q.tries == try {
				q.cancel()
				q.again(try)
			}
		})
	})
	q.watch(try, l, l.process)
}

// again asks anew after a pause: the last coordinator may have carried the request out.
func (q *groupRequest) again(try int) {
	q.n.after(50*time.Millisecond, func() {
		if !q.over && q.tries == try {
			q.r.Repeat = true
			q.try()
		}
	})
}

// watch gives a try up when another node leads, or another process of the same one.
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

func (q *groupRequest) heard(try int, re *reply) {
	switch {
	case q.over || q.tries != try:
	case re == nil:
		q.again(try)
	case q.n.view.Index() < re.index:
		q.n.after(5*time.Millisecond, func() { q.heard(try, re) })
	default:
		q.over = true
		q.answer(re)
	}
}
