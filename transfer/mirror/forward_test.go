package mirror

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// fakeLeaders records the calls, and runs whileHeld in each Hold.
type fakeLeaders struct {
	calls     string
	whileHeld func()
}

func (l *fakeLeaders) Hold(context.Context, []string) {
	l.calls += "hold "
	l.whileHeld()
}

func (l *fakeLeaders) Release(context.Context, []string) { l.calls += "release" }

func (f *fixture) forward() {
	m := *f.mirror()
	m.Forward = true
	f.do(m.Put())
}

func TestPromotionUnderForwardedWrites(t *testing.T) {
	const slow = 2 * time.Second
	for name, c := range map[string]struct {
		refusal, calls string
		before, held   func(*fixture)
	}{
		"only forwarded":   {calls: "hold "},
		"direct long ago":  {calls: "hold ", before: func(f *fixture) { f.progress.Forwarding.DirectSeconds = 60 }},
		"direct":           {refusal: "written directly", before: func(f *fixture) { f.progress.Forwarding.DirectSeconds = 1 }},
		"new leader":       {refusal: "is new", before: func(f *fixture) { f.progress.Forwarding.WatchedSeconds = 1 }},
		"no report":        {refusal: "is new", before: func(f *fixture) { f.progress.Forwarding = nil }},
		"lag":              {refusal: notCaughtUp, before: func(f *fixture) { f.progress.LagSeconds = 5 }},
		"open transaction": {refusal: "a transaction is open", before: func(f *fixture) { f.progress.OpenTransactions = 1 }},
		"missed hold":      {refusal: notCaughtUp, calls: "hold release", held: func(f *fixture) { f.sourceEnd.Add(1) }},
		"direct in hold":   {refusal: "written directly", calls: "hold release", held: func(f *fixture) { f.progress.Forwarding.DirectSeconds = 0 }},
		"expired hold":     {refusal: "could not be completed", calls: "hold release", held: func(*fixture) { time.Sleep(slow) }},
		"expired but idle": {calls: "hold ", held: func(f *fixture) {
			time.Sleep(slow)
			f.progress.Forwarding.ForwardedSeconds = 60
		}},
	} {
		withMirror(t, name, func(f *fixture) {
			f.startSource()
			f.forward()
			f.progress.Forwarding = &mirrorapi.Forwarding{WatchedSeconds: 100, DirectSeconds: -1}
			leaders := &fakeLeaders{whileHeld: func() {
				f.progress.End = f.sourceEnd.Load()
				if c.held != nil {
					c.held(f)
				}
			}}
			f.Leaders, f.MaxHold = leaders, time.Second
			if c.before != nil {
				c.before(f)
			}
			time.AfterFunc(quietPeriod/2, func() { f.sourceEnd.Add(5) })
			f.request(mirrorapi.Promote, promotion, c.refusal)
			f.expectWritable(c.refusal == "")
			if leaders.calls != c.calls {
				f.t.Errorf("the leaders got %q, want %q", leaders.calls, c.calls)
			}
			if c.refusal == "" {
				f.watch()
				f.expectLateWrites("[]")
			}
		})
	}
}

func TestForwardingRefusals(t *testing.T) {
	on, off := mirrorapi.Settings{Forward: new(true)}, mirrorapi.Settings{Forward: new(false)}
	withMirror(t, "credentials without an authorizer", func(f *fixture) {
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: on, Credentials: []byte("{}")}, "would let every client write")
		f.Authorizer = true
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: on, Credentials: []byte("{}")}, "cannot reach the source")
	})
	withMirror(t, "credentials where everyone is allowed", func(f *fixture) {
		f.Authorizer, f.AllowsEveryone = true, true
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: on, Credentials: []byte("{}")}, "add --acls")
		withACLs := mirrorapi.Settings{Forward: new(true), ACLs: new(true)}
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: withACLs, Credentials: []byte("{}")}, "cannot reach the source")
	})
	withMirror(t, "below the level", func(f *fixture) {
		f.atLevel(state.CutoverLevel - 1)
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: on}, "needs feature level")
	})
	withMirror(t, "ending it needs no source", func(f *fixture) {
		f.forward()
		f.request(mirrorapi.Alter, mirrorapi.Request{Settings: off}, "")
	})
}

func TestMovingAGroupBack(t *testing.T) {
	committed := func(offset int64) func(*fixture) { return func(f *fixture) { f.commitHere(offset) } }
	for name, c := range map[string]struct {
		refusal, written string
		code             int16
		plain, dryRun    bool
		prepare          func(*fixture)
	}{
		"stopped":            {written: "7", prepare: committed(7)},
		"dry run":            {dryRun: true, prepare: committed(7)},
		"without forwarding": {refusal: "may not do", plain: true, prepare: committed(7)},
		"ahead there":        {refusal: "has run on both sides", prepare: committed(3)},
		"denied":             {refusal: "Read on the group", written: "7", code: kerr.GroupAuthorizationFailed.Code, prepare: committed(7)},
		"unknown":            {refusal: "has no offsets", prepare: func(*fixture) {}},
		"never ran here":     {prepare: (*fixture).sync},
		"expired there": {written: "5", prepare: func(f *fixture) {
			f.sync()
			f.groupOffset.Store(-1)
		}},
		"promoted": {refusal: "was promoted", prepare: func(f *fixture) {
			f.commitHere(7)
			f.request(mirrorapi.Failover, mirrorapi.Request{Topics: "t", AsIs: true}, "")
		}},
	} {
		withMirror(t, name, func(f *fixture) {
			written := recordCommits(f.startSource(), c.code)
			if !c.plain {
				f.forward()
			}
			c.prepare(f)
			f.request(mirrorapi.MoveGroup, mirrorapi.Request{Group: "g", Back: true, DryRun: c.dryRun}, c.refusal)
			if *written != c.written {
				f.t.Errorf("the source got %q, want %q", *written, c.written)
			}
			o, exists := f.View().Offset("g", "t", 0)
			if hasMoved := c.refusal == "" && !c.dryRun; exists && o.IsMirrored() != hasMoved {
				f.t.Errorf("the local offset is %+v", o)
			}
		})
	}
}

// recordCommits makes the source respond to commits with a code, and returns the offsets that it has received.
func recordCommits(source *kfake.Cluster, code int16) *string {
	written := new("")
	source.ControlKey(kmsg.OffsetCommit.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		source.KeepControl()
		*written += fmt.Sprint(req.(*kmsg.OffsetCommitRequest).Topics[0].Partitions[0].Offset)
		resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
		resp.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: code}}}}
		return resp, nil, true
	})
	return written
}
