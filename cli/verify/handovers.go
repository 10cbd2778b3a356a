package verify

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// A fetch names no group member, so a broker that holds back the fetches of an expired ZooKeeper-based member
// must infer whose they are. This workload checks that a wrong guess starves nobody. A fetchProbe
// (fetchprobe.go) fetches as the client under test and as a control client, and reports the faults.

// handovers (C16) is a ZooKeeper-based group that misleads a broker about whose fetch is whose. Its
// only member dies again and again, and each successor fetches over the same connections. A bystander
// uses the same address and client ID. The brokers must serve both.
type handovers struct {
	*load
	groups *groups
}

func (h handovers) enabled() bool { return h.o.Handovers && h.o.ZooKeeper != "" }
func (h handovers) group() string { return h.name + "-handovers" }
func (h handovers) dir() string   { return h.inChroot("consumers/" + h.group()) }

func (h handovers) start(context.Context) error {
	if !h.enabled() {
		return nil
	}
	// The bystander keeps the control client busy. If it were silent between two members, a broker
	// would take it for the dead one too.
	control, err1 := h.newProbeClient(h.name + "-control")
	shared, err2 := h.newProbeClient(h.group())
	separate, err3 := h.newProbeClient(h.group())
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	offset := func(p int32) int64 { return max(h.groups.all[0].reached(p)-1, 0) }
	owner := &fetchProbe{h.load, "the owner in group " + h.group(), shared, control, offset}
	bystander := &fetchProbe{h.load, "the bystander of group " + h.group(), separate, control, offset}
	succeeded := h.progress.expect(bystander.who)
	h.writers.wg.Go(func() { bystander.run(h.writers.ctx, succeeded) })
	h.writers.wg.Go(func() {
		for life := 0; clock.Sleep(h.writers.ctx, probeEvery); life++ {
			if err := h.runMember(fmt.Sprint(h.group(), "_", life), owner); err != nil && h.writers.ctx.Err() == nil {
				h.o.Log.Info("a member failed to take over; replacing it", "group", h.group(), "error", err)
			}
		}
	})
	return nil
}

// runMember claims all partitions once its predecessor has expired, reads for a while and dies.
func (h handovers) runMember(id string, probe *fetchProbe) error {
	s, err := h.dialZooKeeper()
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(h.writers.ctx, s.Close)()
	for {
		members, _, err := s.Children(h.dir() + "/ids")
		if err != nil && !errors.Is(err, zk.ErrNoNode) {
			return err
		}
		if len(members) == 0 {
			break
		}
		if !clock.Sleep(h.writers.ctx, probeEvery) {
			return nil
		}
	}
	registration := fmt.Sprintf(`{"version":1,"subscription":{%q:1},"pattern":"static","timestamp":"1"}`, h.recordsTopic)
	err = s.createWithParents(h.dir()+"/ids/"+id, registration, zk.FlagEphemeral)
	for p := int32(0); err == nil && p < h.o.Partitions; p++ {
		err = s.createWithParents(fmt.Sprintf("%s/owners/%s/%d", h.dir(), h.recordsTopic, p), id+"-0", zk.FlagEphemeral)
	}
	if err != nil {
		return err
	}
	reading, cancel := context.WithTimeout(h.writers.ctx, time.Second)
	defer cancel()
	probe.run(reading, func() {})
	// The deferred Close can no longer reach the server, so the session must expire, as after a crash.
	s.dead.Store(true)
	return nil
}

func (s *session) createWithParents(name, data string, flags int32) error {
	_, err := s.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll))
	if errors.Is(err, zk.ErrNoNode) {
		if err = s.createWithParents(path.Dir(name), "", 0); err == nil || errors.Is(err, zk.ErrNodeExists) {
			_, err = s.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll))
		}
	}
	return err
}

func (handovers) verify(context.Context, *Verdict) error { return nil }

func (h handovers) left() (left leftovers) {
	if h.enabled() {
		left.znodes = []string{h.dir()}
	}
	return left
}
