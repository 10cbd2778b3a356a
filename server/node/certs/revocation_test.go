package certs

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A former member's certificate is rejected by nodes that know of the removal. A lagging node never
// rejects a certificate that is newer than its metadata.
func TestStanding(t *testing.T) {
	st := state.New()
	register := func(directory string, replace bool) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: directory, Nonce: directory, WantedId: 2, MinLevel: 1, MaxLevel: state.MinServedLevel, Replace: replace, Cluster: &statepb.Endpoint{Host: directory, Port: 1}}}}
	}
	fence := func() *statepb.Command {
		b, _ := st.View().Broker(2)
		return &statepb.Command{Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 2, Epoch: uint64(b.Epoch)}}}
	}
	other := register("other", false)
	other.GetRegisterBroker().WantedId = 1
	unregister := &statepb.Command{Body: &statepb.Command_UnregisterBroker{UnregisterBroker: &statepb.UnregisterBroker{Broker: 2}}}
	type moment struct {
		what     string
		view     *state.View
		standing peer.Standing // of directory d, with a certificate issued earlier
	}
	var history []moment
	for _, step := range []struct {
		what     string
		command  func() *statepb.Command
		standing peer.Standing
	}{
		{"bootstrapped", func() *statepb.Command {
			return &statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}}
		}, peer.Unknown},
		{"another node registered", func() *statepb.Command { return other }, peer.Unknown},
		{"registered", func() *statepb.Command { return register("d", false) }, peer.Member},
		{"fenced", fence, peer.Member},
		{"unregistered", func() *statepb.Command { return unregister }, peer.Unregistered},
		{"registered again", func() *statepb.Command { return register("d", false) }, peer.Member},
		{"fenced again", fence, peer.Member},
		{"replaced", func() *statepb.Command { return register("next", true) }, peer.Removed},
	} {
		c := step.command()
		c.Version, c.Level = state.CommandVersion, 1
		data, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		a := st.Apply(id.Index(10*len(history)+10), 1, data)
		if r := a.Settled[0].Result; r.Code != statepb.Code_OK {
			t.Fatalf("%s: %v", step.what, r)
		}
		history = append(history, moment{step.what, a.View, step.standing})
	}
	var saved membershipRecord
	for _, now := range history {
		saved = saved.after(now.view)
		for _, before := range history { // a restarted node that has replayed only this far
			for _, signed := range history {
				if signed.standing != peer.Member || before.view.Index() > now.view.Index() || signed.view.Index() > now.view.Index() {
					continue
				}
				got, left := saved.corrects(before.view, "d", signed.view.Index())
				if !left {
					got = standing(before.view, "d", signed.view.Index())
				}
				if refused := got != peer.Member && got != peer.Unknown; refused && now.standing == peer.Member && before.standing == peer.Member || !refused && now.standing != peer.Member {
					t.Errorf("metadata at step '%s', certificate from '%s', membership record from '%s': standing %d", before.what, signed.what, now.what, got)
				}
			}
		}
		first := now.standing
		if first != peer.Member {
			first = peer.Unknown
		}
		if got := standing(now.view, "d", 0); got != first {
			t.Errorf("%s, with a bootstrap certificate: %d, want %d", now.what, got, first)
		}
		for _, signed := range history {
			want := now.standing
			if now.view.Index() < signed.view.Index() && want != peer.Member {
				want = peer.Unknown
			}
			if signed.standing != peer.Member {
				continue // only members are issued certificates
			}
			if got := standing(now.view, "d", signed.view.Index()); got != want {
				t.Errorf("metadata at step '%s', certificate from '%s': standing %d, want %d", now.what, signed.what, got, want)
			}
		}
	}
}
