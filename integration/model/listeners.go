package main

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// listenerKind is the behavior of an old consumer's rebalance listener.
type listenerKind int

const (
	noListener listenerKind = iota
	slowListener
	throwsBeforeRelease // during the outage
	throwsBeforeStart   // likewise
	listenerKinds
)

const (
	listenerDelay            = 2 * time.Second // of a slow listener, in each callback
	outageStarts, outageEnds = faultPeriod / 2, faultPeriod
)

// installListeners gives the first old consumer a listener. If that throws, the second consumer is
// restarted after the outage: as on Kafka, a consumer that has given up needs a change of the group.
func (w *world) installListeners(kind listenerKind) {
	w.oldConsumers[0].listener = kind
	if kind != throwsBeforeRelease && kind != throwsBeforeStart {
		return
	}
	w.after(outageEnds+maxFaultDuration, func() {
		if o := w.oldConsumers[1]; o.up {
			o.kill()
			o.boot()
		}
	})
}

// callListener continues an attempt to rebalance after the listener's callback, unless that throws.
func (o *oldConsumer) callListener(callback listenerKind, then func()) {
	switch {
	case o.listener == slowListener:
		o.pause(listenerDelay, then)
	case o.listener == callback && o.w.now >= outageStarts && o.w.now < outageEnds:
		o.w.logf("the listener of %s throws", o.name)
		o.call(func(at *node, a *attachment, answer func(func())) { // its library has renewed the watch
			seen := a.watch(ztree.New(at.view))
			answer(func() {
				o.watches = seen
				o.retry()
			})
		})
	default:
		then()
	}
}

// track records requests that the model does not send.
func (o *oldConsumer) track(do func(*jvmconsumer.Tracker)) {
	if o.at != nil && o.at.sessions[o.session] != nil {
		do(&o.at.sessions[o.session].tracker)
	}
}

// watch sets a watch on the member list, and returns the list's version.
func (a *attachment) watch(v ztree.View) id.ZXID {
	if g := v.Listing(memberDir, ztree.Observer{Session: a.session}); g != nil {
		a.tracker.Watching(g.Zxid)
	}
	a.fired = 0
	return listed(v, a.session)
}

// readTopic is call for the read of the partition map, which the node holds during a handover.
func (o *oldConsumer) readTopic(read func(at *node, a *attachment, answer func(func()))) {
	const path = "/brokers/topics/" + topic
	o.call(func(at *node, a *attachment, answer func(func())) {
		until := o.w.now + jvmconsumer.LongHold
		hold, held := a.tracker.Hold(path)
		var look func()
		look = func() {
			view, ok := ztree.New(at.view).MemberView(ztree.Observer{Session: a.session})
			if ok {
				until = min(until, o.w.now+hold.Limit(view))
			}
			if held && ok && o.w.now < until {
				at.after(20*time.Millisecond, look)
				return
			}
			a.tracker.Read(path, nil, ok)
			read(at, a, answer)
		}
		look()
	})
}
