package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/jvmconsumer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// oldConsumer models the ZooKeeper-based consumer of Kafka 0.8.2 (docs/design/old-consumers.md).
type oldConsumer struct {
	zkClient
	id       string
	life     int     // session counter; invalidates callbacks of earlier sessions
	owned    []int32 // partitions that it reads now
	claimed  []int32 // partitions whose owner znodes it has created
	want     []int32 // partitions that it has yet to claim
	busy     bool    // a rebalance attempt is in progress
	again    bool    // a watch fired during the attempt
	attempts int     // consecutive failed attempts
	watches  id.ZXID // zxid of the watched member list; 0 after the watch has fired
	listener listenerKind

	readers []*reader
	conns   []*fetchConn
}

const (
	groupDir  = "/consumers/" + group
	memberDir = groupDir + "/ids"
	ownerDir  = groupDir + "/owners/" + topic
)

func (o *oldConsumer) boot() {
	o.begun = o.register
	o.startClient()
	o.life++
	o.owned, o.claimed = nil, nil
	o.startReaders()
}

// ZooKeeper requests and watches.

// call runs a request on the connected broker, and retries it after a reconnect.
func (o *oldConsumer) call(question func(at *node, a *attachment, answer func(do func()))) {
	life, at, epoch, answered := o.life, o.at, o.attached, false
	connected := func() bool { return o.at == at && o.attached == epoch }
	if at != nil {
		session := o.session
		o.askOr(&at.machine, func(answer func(func())) {
			if a := at.sessions[session]; a != nil && a.epoch == epoch {
				question(at, a, func(do func()) {
					answer(func() {
						if !answered && o.life == life && connected() {
							answered = true
							do()
						}
					})
				})
			}
		}, func() { // the connection broke, even if no ping noticed the brief partition
			o.after(o.timeout*2/3, func() {
				if !answered && o.life == life && connected() {
					o.at = nil
					o.connect()
				}
			})
		})
	}
	var look func()
	look = func() {
		switch {
		case answered || o.life != life:
		case o.at != nil && !connected():
			o.call(question)
		default:
			o.after(200*time.Millisecond, look)
		}
	}
	look()
}

// write changes a znode and passes the result code to done.
func (o *oldConsumer) write(w ztree.Write, done func(statepb.Code)) {
	w.Version = -1
	o.call(func(at *node, a *attachment, answer func(func())) {
		plan := ztree.New(at.view).Plan(w, nil)
		settled := func(res *statepb.Result) {
			if a.waits = nil; res == nil {
				o.hangUp(at, a)
				return
			}
			if w.Op == ztree.OpCreate {
				a.tracker.Wrote(w.Path, res.Code == statepb.Code_OK)
			}
			answer(func() { done(res.Code) })
		}
		if plan.Command == nil {
			settled(&statepb.Result{Code: plan.Code})
			return
		}
		plan.Command.Origin = &statepb.Origin{Session: int64(a.session), AttachEpoch: a.epoch}
		if !plan.Coordinator {
			at.propose(plan.Command, settled)
			return
		}
		a.waits = at.askGroups(core.Request{Command: plan.Command}, func(re *reply) { settled(re.result) })
	})
}

// hangUp closes the connection after a write with an unknown outcome, as zkcompat does. The client
// reconnects.
func (o *oldConsumer) hangUp(at *node, a *attachment) {
	if at.sessions[a.session] == a {
		delete(at.sessions, a.session)
	}
	at.send(&o.machine, func() {
		if o.at == at && o.attached == a.epoch {
			o.at = nil
			o.connect()
		}
	})
}

// fireMemberWatches notifies the old consumers connected to this node whose visible member list has
// changed.
func (n *node) fireMemberWatches() {
	for _, o := range n.w.oldConsumers { // watches carry over to the next broker
		a := n.sessions[o.session]
		if a == nil || o.at != n || o.watches == 0 {
			continue
		}
		v, seen := ztree.New(n.view), o.watches
		fire := seen != listed(v, o.session)
		if view, ok := v.MemberView(ztree.Observer{Session: o.session}); ok && a.fired != seen {
			if fire = a.tracker.Notify(view, fire); !fire {
				o.watches = listed(v, o.session)
			}
		} else if ok {
			fire = true // the event may have been lost
		}
		if fire {
			a.fired = seen
			n.send(&o.machine, func() {
				if o.watches == seen && o.at == n {
					o.watches = 0
					o.rebalance()
				}
			})
		}
	}
}

// listed returns the zxid of the member list that a session sees.
func listed(v ztree.View, s id.SessionID) id.ZXID {
	as := ztree.Observer{Session: s}
	if since, gated := v.Gated(memberDir, as); gated {
		return since
	}
	n, _ := v.Node(memberDir, as)
	return id.ZXID(n.Stat.Pzxid)
}

// The rebalance algorithm.

// register creates the consumer's ID znode in a new session. The response waits until the group
// knows the consumer.
func (o *oldConsumer) register() {
	o.life++
	o.id = fmt.Sprintf("%s_%s-%d", group, strings.ReplaceAll(o.name, " ", "-"), o.life)
	if fixed := o.w.fixedIDs && o.life%2 == 1; o.w.memberViews && !fixed {
		o.id += "-1700000000000-0123abcd" // as in a generated ID
	}
	o.owned, o.claimed, o.want, o.busy, o.again, o.attempts, o.watches = nil, nil, nil, false, false, 0, 0
	o.mkdirs([]string{groupDir, memberDir, groupDir + "/owners", ownerDir}, func() {
		data := fmt.Sprintf(`{"version":1,"subscription":{"%s":1},"pattern":"static","timestamp":"%d"}`, topic, o.w.now.Milliseconds())
		o.write(ztree.Write{Op: ztree.OpCreate, Path: memberDir + "/" + o.id, Data: []byte(data), Ephemeral: true}, func(code statepb.Code) {
			if code != statepb.Code_OK && code != statepb.Code_NODE_EXISTS { // NODE_EXISTS follows a lost response
				o.w.failf("ZooKeeper guarantee: %s cannot register: %v", o.name, code)
			}
			o.rebalance()
		})
	})
}

// mkdirs creates the missing parent znodes.
func (o *oldConsumer) mkdirs(dirs []string, done func()) {
	if len(dirs) == 0 {
		done()
		return
	}
	o.write(ztree.Write{Op: ztree.OpCreate, Path: dirs[0]}, func(statepb.Code) { o.mkdirs(dirs[1:], done) })
}

// rebalance makes one attempt: release all partitions, compute the assignment, and claim it.
func (o *oldConsumer) rebalance() {
	if o.busy {
		o.again = true
		return
	}
	o.busy, o.again = true, false
	o.owned = nil
	o.track(func(t *jvmconsumer.Tracker) {
		t.Listed("/brokers/ids")
		t.Read(memberDir+"/"+o.id, nil, false)
	})
	o.callListener(throwsBeforeRelease, func() {
		o.release(func() { o.computeAssignment(func(want []int32) { o.want = want; o.claim() }) })
	})
}

// release deletes the owner znodes.
func (o *oldConsumer) release(done func()) {
	owned := o.claimed
	o.claimed = nil
	var next func()
	next = func() {
		if len(owned) == 0 {
			done()
			return
		}
		p := owned[0]
		owned = owned[1:]
		o.write(ztree.Write{Op: ztree.OpDelete, Path: owner(p)}, func(statepb.Code) { next() })
	}
	next()
}

func owner(p int32) string { return fmt.Sprintf("%s/%d", ownerDir, p) }

// computeAssignment reads and watches the member list, reads the registrations, and passes this
// consumer's partitions to done.
func (o *oldConsumer) computeAssignment(done func(want []int32)) {
	var list []string
	var generation *state.Legacy
	o.call(func(at *node, a *attachment, answer func(func())) {
		v, as := ztree.New(at.view), ztree.Observer{Session: a.session}
		names, _, _ := v.Children(memberDir, as, nil)
		shown, seen := v.Listing(memberDir, as), a.watch(v)
		answer(func() {
			list, generation, o.watches = names, shown, seen
			o.readTopic(func(at *node, a *attachment, answer func(func())) {
				want, ok := rangeAssignment(ztree.New(at.view), ztree.Observer{Session: a.session, Listed: generation}, list, o.id)
				answer(func() {
					if ok {
						done(want)
					} else {
						o.failed()
					}
				})
			})
		})
	})
}

// rangeAssignment is Kafka's range assignment, as each consumer computes it for itself.
func rangeAssignment(v ztree.View, as ztree.Observer, list []string, self string) (want []int32, ok bool) {
	var threads []string
	for _, name := range list {
		n, there := v.Node(memberDir+"/"+name, as)
		reg, readable := state.ParseRegistration(n.Data)
		if !there || !readable {
			return nil, false
		}
		for i := range reg.Topics[0].Threads {
			threads = append(threads, fmt.Sprintf("%s-%d", name, i))
		}
	}
	slices.Sort(threads)
	i := slices.Index(threads, self+"-0")
	if i < 0 {
		return nil, false
	}
	n, there := v.Node("/brokers/topics/"+topic, as)
	var doc struct{ Partitions map[int32][]int32 }
	if !there || json.Unmarshal(n.Data, &doc) != nil {
		return nil, !there
	}
	shown := slices.Sorted(maps.Keys(doc.Partitions))
	each, more := len(shown)/len(threads), len(shown)%len(threads)
	return shown[each*i+min(i, more) : each*(i+1)+min(i+1, more)], true
}

// claim reads the offset and then creates the owner znode for each wanted partition.
func (o *oldConsumer) claim() {
	if len(o.want) == 0 {
		o.callListener(throwsBeforeStart, func() {
			if o.owned, o.attempts = slices.Clone(o.claimed), 0; len(o.owned) > 0 {
				o.track(func(t *jvmconsumer.Tracker) { t.Listed("/brokers/ids") })
			}
			o.rest()
		})
		return
	}
	p := o.want[0]
	o.awaitOffset(p, func() {
		o.write(ztree.Write{Op: ztree.OpCreate, Path: owner(p), Data: []byte(o.id + "-0"), Ephemeral: true}, func(code statepb.Code) {
			if row, _ := o.at.view.Legacy(group); row != nil && row.Nonconforming != "" {
				o.w.failf("member views: a race made %s count as another library", row.Nonconforming)
			}
			if code != statepb.Code_OK && !o.owns(p) {
				o.failed()
				return
			}
			o.claimed, o.want = append(o.claimed, p), o.want[1:]
			o.claim()
		})
	})
}

// owns reports whether the owner znode is this consumer's, as after a create whose response was
// lost.
func (o *oldConsumer) owns(p int32) bool {
	z, ok := o.at.view.Znode(owner(p))
	return ok && string(z.Data) == o.id+"-0"
}

// awaitOffset is a read of an offset, which waits until the last owner has committed (zkcompat, AwaitRead).
func (o *oldConsumer) awaitOffset(p int32, done func()) {
	o.call(func(at *node, a *attachment, answer func(func())) {
		if !at.view.OffsetAwaited(a.session, group, topic, p) {
			answer(done)
			return
		}
		a.waits = at.askGroups(core.Request{Command: &statepb.Command{
			Origin: &statepb.Origin{Session: int64(a.session), AttachEpoch: a.epoch}, Body: &statepb.Command_AwaitOffsets{AwaitOffsets: &statepb.AwaitOffsets{
				Group: group, Partitions: []*statepb.OwnedPartition{{Topic: topic, Partition: p}}}}}}, func(*reply) {
			a.waits = nil
			answer(done)
		})
	})
}

// failed ends an attempt in which a claim was refused or the members could not be read.
func (o *oldConsumer) failed() {
	o.want = nil
	o.release(o.retry)
}

// retry begins another attempt after a pause. After four, the consumer gives up until a watch fires.
func (o *oldConsumer) retry() {
	if o.attempts++; o.attempts%4 == 0 {
		o.w.logf("%s gives up", o.name)
		o.rest()
		return
	}
	o.pause(2*time.Second, func() {
		o.busy = false
		o.rebalance()
	})
}

// pause calls then after d, unless the session has changed.
func (o *oldConsumer) pause(d time.Duration, then func()) {
	life := o.life
	o.after(d, func() {
		if o.life == life {
			then()
		}
	})
}

// rest waits for the next event.
func (o *oldConsumer) rest() {
	if o.busy = false; o.again {
		o.rebalance()
	}
}
