package state

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// createAndDelete returns the commands that leave a restorable topic behind. n must be unique.
func createAndDelete(name string, n int, delayMs int64, configs ...*pb.ConfigEntry) []*pb.Command {
	c := mkTopic(name, 0, []int32{1})
	c.GetCreateTopic().TopicId, c.GetCreateTopic().Configs = fmt.Appendf(nil, "%16d", n), configs
	return []*pb.Command{c, {Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: name, DefaultDelayMs: delayMs}}}}
}

func forgetDeleted(group string, topics ...*DeletedTopic) *pb.Command {
	c := &pb.ForgetDeletedTopics{Group: group}
	for _, d := range topics {
		c.TopicIds = append(c.TopicIds, d.Topic.ID[:])
	}
	return &pb.Command{Body: &pb.Command_ForgetDeletedTopics{ForgetDeletedTopics: c}}
}

func TestDeletedTopicsStayOnTheirGroupsAccounts(t *testing.T) {
	const limit = 100_000
	f := newFixture(t)
	f.broker(1, "a")
	for round := range 10 {
		commands := createAndDelete("t", round, 1e9)
		f.ok(commands[0])
		for g := range 20 {
			c := commit(fmt.Sprint("reader-", g), "t", 0, 1)
			c.GetCommitOffsets().Items[0].Metadata = strings.Repeat("m", 2000)
			if f.s.View().Full(c, limit) == "" {
				f.ok(c)
			}
		}
		f.ok(commands[1])
	}
	v := roundTrip(t, f.s).View()
	if users, _ := v.LargestUsers(); len(users) == 0 || users[0].Name != "groups reader-<id>" || users[0].Amount < limit*9/10 {
		t.Errorf("the largest users are %v", users)
	}
	if kept := snapshotBytes(t, f.s).Len(); kept > limit*11/10 {
		t.Errorf("%d bytes are kept under a limit of %d", kept, limit)
	}
	if why := v.Full(commit("billing", "t", 0, 1), limit); why != "" {
		t.Errorf("another group: %s", why)
	}
	for g := range 20 {
		f.ok(forgetDeleted(fmt.Sprint("reader-", g), v.DeletedTopics()...))
	}
	v = f.s.View()
	if len(v.DeletedTopics()) != 10 || v.ClientBytes() > limit/4 {
		t.Errorf("without positions, %d deleted topics take %d bytes", len(v.DeletedTopics()), v.ClientBytes())
	}
}

func TestBoundOnDeletedTopicsFallsOnTheHeaviestPrefix(t *testing.T) {
	const limit = 64 << 20
	random := rand.New(rand.NewPCG(1, 2))
	large := &pb.ConfigEntry{Name: "k", Value: strings.Repeat("v", limit/100)}
	for name, flood := range map[string]struct {
		topics  int
		name    func(n int) string
		configs []*pb.ConfigEntry
	}{
		"numbered names": {maxDeleted + 300, func(n int) string { return fmt.Sprint("team-a-", n) }, nil},
		"random names":   {maxDeleted + 300, func(int) string { return fmt.Sprintf("team-a%x-x", random.Uint64()) }, nil},
		"one name":       {maxDeleted + 300, func(int) string { return "team-a" }, nil},
		"large settings": {80, func(n int) string { return fmt.Sprint("team-a-", n) }, []*pb.ConfigEntry{large}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fixture{t: t, s: New(), term: 1} // hashing would take most of the time
			f.ok(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: newestLevel}}})
			f.broker(1, "a")
			commands := createAndDelete("team-b-before", -1, 1e6)
			for n := range flood.topics {
				commands = append(commands, createAndDelete(flood.name(n), n, 1e9, flood.configs...)...)
			}
			f.do(append(commands, createAndDelete("team-b-after", -2, 1e6)...)...)
			f.ok(forgetDeleted("", f.s.View().ExcessDeletedTopics(limit, 1000)...))
			v, others := f.s.View(), 0
			for _, d := range v.DeletedTopics() {
				if strings.HasPrefix(d.Topic.Name, "team-b") {
					others++
				}
			}
			kept, bytes := v.restorable.size(), v.ClientBytes()
			atBound := kept == maxDeleted || kept < maxDeleted && bytes <= limit/2 && bytes > limit/2-2*len(large.Value)
			if others != 2 || !atBound {
				t.Errorf("%d topics of %d bytes are kept, %d of them the other team's", kept, bytes, others)
			}
		})
	}
}

func TestLargeSettingsOfNewTopicsAreLimited(t *testing.T) {
	const limit = 100_000
	f := newFixture(t)
	f.broker(1, "a")
	for n := 0; ; n++ {
		c := createAndDelete(fmt.Sprint("t", n), n, 0, &pb.ConfigEntry{Name: "k", Value: strings.Repeat("v", 5000)})[0]
		if f.s.View().Full(c, limit) != "" {
			break
		}
		f.ok(c)
		if f.s.View().ClientBytes() > 2*limit {
			t.Fatal("the settings are not limited")
		}
	}
	if why := f.s.View().Full(createAndDelete("other", -1, 0, &pb.ConfigEntry{Name: "retention.ms", Value: "1"})[0], limit); why != "" {
		t.Errorf("a topic with usual settings: %s", why)
	}
}
