package partition

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A consumer is sent to the replica in its rack, and reads there what is committed, as soon as that replica hears of it. A follower that may lack something sends
// it back to the leader.
func TestReadingNearby(t *testing.T) { synctest.Test(t, testReadingNearby) }

func testReadingNearby(t *testing.T) {
	cfg := quick
	cfg.ReadNearby, cfg.MinISR = true, 2
	c := newCluster(t, 3, cfg)
	c.createTopic("t", 1, []int32{1, 2, 3})
	leader := c.leader("t", 0)
	fetch := func(b *broker, version int16, rack string, from id.Offset, wait time.Duration) FetchResult {
		return b.m.Fetch(context.Background(), &FetchRequest{Version: version, MaxBytes: 1 << 20, MinBytes: 1, MaxWait: wait, Rack: rack, Listener: "L", Client: Client{Conn: 7},
			Items: []FetchItem{{Topic: "t", Offset: from, LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
	}
	for i := range 5 {
		mustProduce(t, leader, "t", 0, fmt.Sprint("v", i))
	}
	near := c.brokers[leader.id%3+1]
	rack := fmt.Sprint("rack-", near.id)
	eventually(t, "the follower to know what is committed", func() bool { return fetch(near, 11, rack, 0, 0).HighWatermark == 5 })
	if told := near.m.Fetches(); len(told) != 1 || told[0].Conn != 7 {
		t.Errorf("a group could not fence the follower's reader: it tells of %+v", told)
	}

	if res := fetch(leader, 11, rack, 0, time.Hour); res.Err != nil || res.Nearby == nil || *res.Nearby != near.id || len(res.Records) > 0 {
		t.Errorf("the leader answers %+v, and does not name broker %d", res, near.id)
	}
	for _, other := range []struct {
		version int16
		rack    string
	}{{10, rack}, {11, ""}, {11, fmt.Sprint("rack-", leader.id)}, {11, "elsewhere"}} {
		if res := fetch(leader, other.version, other.rack, 0, 0); res.Err != nil || res.Nearby != nil || len(res.Records) == 0 {
			t.Errorf("v%d from rack %q at the leader: %+v", other.version, other.rack, res)
		}
	}
	for version, rack := range map[int16]string{10: rack, 11: ""} {
		if res := fetch(near, version, rack, 0, 0); !errors.Is(res.Err, ErrNotLeader) {
			t.Errorf("v%d from rack %q, which nobody sent to a follower: %v", version, rack, res.Err)
		}
	}

	// Who waits at the follower hears of the next record.
	told := make(chan FetchResult, 1)
	go func() { told <- fetch(near, 11, rack, 5, time.Hour) }()
	synctest.Wait()
	begun := time.Now()
	mustProduce(t, leader, "t", 0, "next")
	if res := <-told; res.Err != nil || res.HighWatermark != 6 || len(res.Records) == 0 || time.Since(begun) > 100*time.Millisecond {
		t.Errorf("after %v: %+v", time.Since(begun), res)
	}

	// It hears nothing of the leader any more, and leaves the ISR; or it has no lease.
	near.cut.Store(leader.id, struct{}{})
	eventually(t, "the follower to leave the ISR", func() bool { return len(c.row("t", 0).ISR) == 2 })
	eventually(t, "a refusal out of the ISR", func() bool { return errors.Is(fetch(near, 11, rack, 0, 0).Err, ErrNotLeader) })
	if res := fetch(leader, 11, rack, 0, 0); res.Nearby != nil {
		t.Errorf("readers are sent to broker %d, which is not in sync", *res.Nearby)
	}
	near.cut.Delete(leader.id)
	eventually(t, "answers again", func() bool { return fetch(near, 11, rack, 0, 0).Err == nil })
	near.leased.Store(false)
	near.lost.Store(1)
	if err := fetch(near, 11, rack, 0, 0).Err; !errors.Is(err, ErrNotLeader) {
		t.Errorf("without a lease: %v", err)
	}
}

// A consumer by ZooKeeper reads what it owns from the leader, and stays there when its session has expired: no fence would follow it to another connection.
func TestOwnersByZooKeeperReadFromTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := quick
		cfg.ReadNearby = true
		c := newCluster(t, 3, cfg)
		c.createTopic("t", 1, []int32{1, 2, 3})
		leader := c.leader("t", 0)
		near := c.brokers[leader.id%3+1]
		mustProduce(t, leader, "t", 0, "v")
		member, stranger := Client{Conn: 7, ClientID: "app", Host: "10.0.0.1"}, Client{Conn: 8, ClientID: "app", Host: "10.0.0.2"}
		meets := func(b *broker, who Client) string {
			res := b.m.Fetch(t.Context(), &FetchRequest{Version: 11, Rack: fmt.Sprint("rack-", near.id), Listener: "L", Client: who,
				Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})[0]
			switch {
			case errors.Is(res.Err, ErrNotLeader):
				return "sent back"
			case res.Nearby != nil:
				return "sent on"
			case len(res.Records) > 0:
				return "served"
			}
			return fmt.Sprintf("%+v", res)
		}
		want := func(when string, who Client, atLeader, atFollower string) {
			t.Helper()
			synctest.Wait()
			if l, f := meets(leader, who), meets(near, who); l != atLeader || f != atFollower {
				t.Errorf("%s: %s by the leader and %s by the follower, want %s and %s", when, l, f, atLeader, atFollower)
			}
		}
		eventually(t, "the follower to know what is committed", func() bool { return meets(near, member) == "served" })
		want("before the claim", member, "sent on", "served")

		for _, dir := range []string{"", "/owners", "/owners/t"} {
			c.do(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/consumers/g" + dir}}})
		}
		session := c.do(&statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: member.Host}}})
		c.do(&statepb.Command{Origin: &statepb.Origin{Session: session.Value, AttachEpoch: session.Epoch},
			Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{Group: "g", Topic: "t", Name: "0", Data: []byte("a-0"), Ephemeral: true}}})
		want("the owner", member, "served", "sent back")
		want("at another address", stranger, "sent on", "served")
		time.Sleep(sendBackFor)
		want("the owner, if a leader goes on sending it", member, "served", "served")

		former := leader
		if leader = c.brokers[near.id%3+1]; !c.elect("t", 0, leader.id) {
			t.Fatal("no election")
		}
		mustProduce(t, c.leader("t", 0), "t", 0, "v")
		eventually(t, "the followers to know what is committed", func() bool { return meets(near, stranger) == "served" && meets(former, stranger) == "served" })
		want("under the next leader", member, "served", "sent back")
		if got := meets(former, member); got != "sent back" { // a client that names no leader epoch hears of the election in no other way
			t.Errorf("the owner is %s by the former leader", got)
		}
		time.Sleep(sendBackFor)

		c.do(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: &statepb.ExpireSessions{
			Sessions: []*statepb.CloseSession{{Session: session.Value, AttachEpoch: session.Epoch}}}}})
		want("expired", member, "served", "served")
		want("a new connection from there", Client{Conn: 9, Host: member.Host}, "sent on", "served")
	})
}
