package kafka

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A password is accepted if any listener has an enabled mechanism that would accept it.
func TestRightPassword(t *testing.T) {
	cmd, err := NewUser("al,ice", "wönder")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Version = 1
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{
		{Version: 1, Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}}, cmd}})
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	s.Apply(1, 1, entry)
	scram := []*SASL{{Mechanisms: []string{"SCRAM-SHA-256"}}}
	plain := []*SASL{{Mechanisms: []string{"PLAIN"}, Passwords: map[string]string{"bob": "builder"}}}
	for _, c := range []struct {
		listeners      []*SASL
		user, password string
		want           bool
	}{
		{nil, "al,ice", "wönder", true}, {scram, "al,ice", "wönder", true}, {append(plain, scram...), "al,ice", "wönder", true}, {plain, "al,ice", "wönder", false},
		{scram, "al,ice", "wonder", false}, {scram, "al,ice", "", false}, {scram, "alice", "wönder", false}, {scram, "", "", false},
		{plain, "bob", "builder", true}, {plain, "bob", "", false}, {plain, "eve", "", false}, {scram, "bob", "builder", false},
		{[]*SASL{{Mechanisms: []string{"SCRAM-SHA-512"}, Passwords: plain[0].Passwords}}, "bob", "builder", false}, // PLAIN is switched off
	} {
		if got := RightPassword(s.View(), c.listeners, c.user, c.password); got != c.want {
			t.Errorf("%v %s %s: %t", c.listeners, c.user, c.password, got)
		}
	}
}
