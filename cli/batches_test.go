package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/throttle"
)

// requestLimit is a barnabas broker's size limit for administrative requests.
const requestLimit = 1 << 20

// limitedCluster starts a kfake broker with the topic t, and fails the test if a request exceeds requestLimit.
func limitedCluster(t *testing.T) (_ *kfake.Cluster, _ *kgo.Client, addr string) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		if size := len(req.AppendTo(nil)); size > requestLimit {
			t.Errorf("a %s request has %d bytes", kmsg.NameForKey(req.Key()), size)
		}
		return nil, nil, false
	})
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return c, cl, c.ListenAddrs()[0]
}

// createGroups commits an offset in t for each of count groups, and returns their names in order.
func createGroups(t *testing.T, cl *kgo.Client, count, nameBytes int) (names []string) {
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 0, -1)
	for n := range count {
		names = append(names, fmt.Sprintf("%0*d", nameBytes, n))
		err := kadm.NewClient(cl).CommitAllOffsets(t.Context(), names[n], offsets)
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func TestGroupCommandsStayBelowTheRequestLimit(t *testing.T) {
	_, cl, addr := limitedCluster(t)
	names := createGroups(t, cl, 40, 30_000)
	for _, args := range [][]string{
		{"group", "list"},
		append([]string{"group", "describe"}, names...),
		append([]string{"group", "delete", "--yes"}, names...),
	} {
		got := mustRun(t, "", append(args, "-b", addr, "-o", "json")...)
		if n := strings.Count(got, `"name"`); n != len(names) {
			t.Errorf("%v shows %d of %d groups", args[:2], n, len(names))
		}
	}
}

func TestGroupListOmitsOnlyDeletedGroups(t *testing.T) {
	for name, tc := range map[string]struct {
		listings  int32 // how many responses have the group that does not exist
		wantError bool
	}{
		"deleted after the listing": {listings: 1},
		"still listed":              {listings: 4, wantError: true},
	} {
		c, cl, addr := limitedCluster(t)
		existing := createGroups(t, cl, 1, 8)[0]
		var listed atomic.Int32
		c.ControlKey(kmsg.ListGroups.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
			resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: existing}, {Group: "gone"}}
			return resp, nil, listed.Add(1) <= tc.listings
		})
		got := run(t, "", "group", "list", "-b", addr)
		hasOnlyExisting := strings.Contains(got.out, existing) && !strings.Contains(got.out, "gone")
		if (got.failure != nil) != tc.wantError || hasOnlyExisting == tc.wantError {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestGroupDeletedBeforeItsLagIsReadIsNoError(t *testing.T) {
	_, cl, _ := limitedCluster(t)
	infos := []groupInfo{{Name: createGroups(t, cl, 1, 8)[0]}, {Name: "gone"}}
	err := addLags(t.Context(), cl, infos)
	if err != nil || len(infos[0].Offsets) != 1 {
		t.Errorf("got %+v, %v", infos, err)
	}
}

func TestGroupDeletionReportsItsProgressAfterAFailure(t *testing.T) {
	c, cl, addr := limitedCluster(t)
	const perRequest = groupsPerRequest
	names := createGroups(t, cl, 2*perRequest+1, 8)
	c.ControlKey(kmsg.FindCoordinator.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := request.(*kmsg.FindCoordinatorRequest)
		resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
		for _, key := range req.CoordinatorKeys {
			resp.Coordinators = append(resp.Coordinators, kmsg.FindCoordinatorResponseCoordinator{Key: key, ErrorCode: kerr.InvalidRequest.Code})
		}
		return resp, nil, slices.Contains(req.CoordinatorKeys, names[perRequest])
	})
	got := run(t, "", append([]string{"group", "delete", "--yes", "-b", addr}, names...)...)
	deleted, failed := strings.Count(got.out, "deleted "), strings.Count(got.err, "INVALID_REQUEST")
	if got.failure == nil || deleted != perRequest || failed != perRequest+1 {
		t.Errorf("%v: %d deleted and %d failed", got.failure, deleted, failed)
	}
}

// The topics need not exist, because only the size of the requests matters.
func TestRequestsForAllTopicsStayBelowTheLimit(t *testing.T) {
	c, cl, _ := limitedCluster(t)
	var named atomic.Int64
	for _, key := range []kmsg.Key{kmsg.ElectLeaders, kmsg.ListPartitionReassignments} {
		c.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			encoded := req.AppendTo(nil)
			if len(encoded) > requestLimit {
				t.Errorf("a %s request has %d bytes", key.Name(), len(encoded))
			}
			named.Add(int64(strings.Count(string(encoded), "topic-")))
			return req.ResponseKind(), nil, true
		})
	}
	const topics = 4500
	var partitions kadm.TopicsSet
	descriptions, settings, m := map[string]string{}, throttle.Settings{}, kadm.Metadata{Topics: kadm.TopicDetails{}}
	for n := range topics {
		name := fmt.Sprintf("topic-%0240d", n)
		partitions.Add(name, 0)
		descriptions[name] = name
		settings[throttle.Key{Kind: "topic", Resource: name, Name: "leader.replication.throttled.replicas"}] = "0:1"
		m.Topics[name] = kadm.TopicDetail{Topic: name, Partitions: kadm.PartitionDetails{0: {Topic: name}}}
	}
	ctx, adm, out := t.Context(), kadm.NewClient(cl), output.New(io.Discard, io.Discard)
	_, findErr := throttle.Find(ctx, cl, partitions.Topics())
	_, findListsErr := throttle.FindLists(ctx, cl.Broker(0), partitions.Topics())
	for what, err := range map[string]error{
		"find throttles":    findErr,
		"find lists":        findListsErr,
		"remove throttles":  throttle.Remove(ctx, cl, settings),
		"cancel":            cancelReassignments(ctx, out, adm, partitions, true),
		"elect":             electPreferredLeaders(ctx, out, adm, partitions),
		"check permissions": checkDescribeAllowed(ctx, cl, descriptions),
	} {
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	if got := named.Load(); got != 2*topics {
		t.Errorf("the election and the cancellation named %d topics, want %d", got, 2*topics)
	}
	if got := len(unavailablePartitions(ctx, cl, m)); got != topics {
		t.Errorf("%d of %d partitions are unavailable", got, topics)
	}
}
