package state

import (
	"fmt"
	"strings"
	"testing"

	sharing "github.com/barnabas-mq/barnabas/internal/cluster/usage"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func firstInit(name string) *pb.Command {
	return &pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{
		Id: name, Producer: -1, Epoch: -1, TimeoutMs: 1000}}}
}

func firstCommit(group string) *pb.Command {
	c := commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, 0)
	c.GetCommitOffsets().Group = group
	return c
}

func oneSetting(entityType, entity, key, value string) *pb.Command {
	return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{
		Type: entityType, Name: entity, ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: key, Value: value}}}}}
}

func TestMetadataLimitFallsOnTheLargestUser(t *testing.T) {
	const limit = 100_000
	for culprit, add := range map[string]func(string) *pb.Command{
		"transactional IDs app-<id>":        firstInit,
		"groups app-<id>":                   firstCommit,
		"configurations of " + GroupConfigs: func(name string) *pb.Command { return oneSetting(GroupConfigs, name, "k", "v") },
	} {
		t.Run(culprit, func(t *testing.T) {
			f, _ := wideFixture(t, 1)
			for _, leak := range []string{"app-%d-%d", "second-%d-%d"} {
				for i := 0; ; i++ {
					c := add(fmt.Sprintf(leak, i%32, i))
					if f.s.View().Full(c, limit) != "" {
						break
					}
					f.ok(c)
					if f.s.View().ClientBytes() > limit+limit/3 {
						t.Fatalf("%s is not limited", leak)
					}
				}
			}
			v := f.s.View()
			if users, _ := v.LargestUsers(); users[0].Name != culprit {
				t.Errorf("the largest users are %v", users)
			}
			for _, limit := range []int{limit, limit * 3 / 5} { // also after the limit was lowered
				for _, c := range []*pb.Command{firstInit("app-payments"), firstCommit("app-billing"), oneSetting("clients", "app", "k", "v")} {
					if why := v.Full(c, limit); why != "" {
						t.Errorf("%v: %s", c, why)
					}
				}
				if why := v.FullForGroup("billing", 0, limit); why != "" {
					t.Errorf("a member: %s", why)
				}
			}
			raise := oneSetting("brokers", AllBrokers, sharing.MetadataKey, "2000000")
			if why := v.Full(raise, 1); why != "" {
				t.Fatalf("the limit cannot be raised: %s", why)
			}
			f.ok(raise)
			if why := f.s.View().Full(add("app-0-99999"), limit); why != "" {
				t.Errorf("after raising the limit: %s", why)
			}
		})
	}
}

func TestAccountsEndWithTheirRows(t *testing.T) {
	f, _ := wideFixture(t, 1)
	before := f.s.View()
	group := strings.Repeat("g", minRanked)
	f.ok(firstCommit(group))
	v, sum := f.s.View(), 0
	walk(v.accounts.rows, "", func(a *account) bool { sum += a.bytes; return true })
	if want := v.ClientBytes() + v.ZnodeBytes() + v.balance(groupZnodes); sum != want {
		t.Errorf("the accounts hold %d bytes, want %d", sum, want)
	}
	f.ok(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: group}}})
	v = f.s.View()
	if v.accounts.size() != before.accounts.size() || v.ranking.size() != before.ranking.size() {
		t.Errorf("%d accounts and %d ranks are left", v.accounts.size(), v.ranking.size())
	}
}

func TestZnodeAccounts(t *testing.T) {
	for path, want := range map[string]string{
		"/": "/", "/app": "/app", "/app/x": "/app", "/app/locks/a/b": "/app/locks", "/run-0012/a": "/run-<id>",
		"/consumers/job-17": "/consumers/job-<id>", "/consumers/job-17/offsets/t": "/consumers/job-<id>",
	} {
		if got := znodeAccount(znodeKey(path)); got != znodeAccounts+want {
			t.Errorf("%s is charged to %s, want %s", path, got[1:], want)
		}
	}
}

func TestGroupsLeaveSpaceForOtherZnodes(t *testing.T) {
	f, _ := wideFixture(t, 1)
	for i := range 200 { // names without a common pattern
		f.ok(firstCommit(strings.Repeat("g", i+1)))
	}
	v := f.s.View()
	limit := v.ZnodeBytes() / 3
	if free := limit + v.ZnodeHeadroom("/app/lock", 200, limit) - v.ZnodeBytes(); free < limit/3 || free > limit/2 {
		t.Errorf("%d of %d bytes are free", free, limit)
	}
}

func TestConsecutiveZnodesAreChargedToTheirOwnAccounts(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/a", "/b", "/a/x", "/a/y", "/b/x", "/consumers/g", "/consumers/h"} {
		owner := znodeAccount(znodeKey(path))
		before := f.s.View().balance(owner)
		f.ok(create(path, strings.Repeat("x", 1000)))
		if grown := f.s.View().balance(owner) - before; grown < 1000 {
			t.Errorf("%s adds %d bytes to %s", path, grown, owner[1:])
		}
	}
}
