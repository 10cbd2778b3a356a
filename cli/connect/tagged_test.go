package connect

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// fakeKafka starts three brokers with the topic t. Like Kafka's, they ignore private tags.
func fakeKafka(t *testing.T, opts ...kgo.Opt) (*kfake.Cluster, *kgo.Client) {
	c, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.ListenAddrs()...))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return c, cl
}

func offsetsIn(topics ...string) (offsets kadm.Offsets) {
	for _, topic := range topics {
		offsets.AddOffset(topic, 0, 7, -1)
	}
	return offsets
}

func TestGroupDeletionIsTaggedAndRetried(t *testing.T) {
	c, cl := fakeKafka(t)
	groups := []string{"a", "b", "c", "d"}
	for _, group := range groups {
		if err := CommitReset(t.Context(), cl, group, offsetsIn("t")); err != nil {
			t.Fatal(err)
		}
	}
	var requests atomic.Int32
	c.ControlKey(kmsg.DeleteGroups.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := request.(*kmsg.DeleteGroupsRequest)
		if !kafkaext.Has(&req.UnknownTags, kafkaext.WholeGroupTag) {
			t.Error("a request has no tag")
		}
		resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
		for _, group := range req.Groups {
			resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: kerr.NotCoordinator.Code})
		}
		switch requests.Add(1) {
		case 1:
			return resp, nil, true
		case 2:
			return nil, errors.New("close the connection"), true
		}
		return nil, nil, false
	})
	got, err := DeleteWholeGroups(t.Context(), cl, append(groups, "missing"))
	if err != nil || len(got) != len(groups)+1 || got["missing"].Err != kerr.GroupIDNotFound {
		t.Fatalf("%+v, %v", got, err)
	}
	for _, group := range groups {
		if got[group].Err != nil {
			t.Errorf("%s: %v", group, got[group].Err)
		}
	}
}

func TestGroupDeletionDoesNotRetryARefusedAddress(t *testing.T) {
	refuse := func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	var retries atomic.Int32
	backoff := func(tries int) time.Duration {
		retries.Store(max(retries.Load(), int32(tries-1)))
		return 0
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:1"), kgo.Dialer(refuse), kgo.RetryBackoffFn(backoff))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	_, err = DeleteWholeGroups(t.Context(), cl, []string{"g"})
	if !errors.Is(err, syscall.ECONNREFUSED) || retries.Load() > 1 { // kgo asks for a second broker
		t.Errorf("%v after %d retries", err, retries.Load())
	}
}

func TestWhichFailuresOfAGroupDeletionAreRetried(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"the coordinator refuses":        {coordinatorError{refused}, true},
		"the search for it is refused":   {refused, false},
		"another error of a coordinator": {coordinatorError{errors.New("unsupported version")}, false},
		"a closed connection":            {net.ErrClosed, true},
		"no failure":                     {nil, false},
	} {
		if got := isConnectionFailure(c.err); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestGroupDeletionWorksInVersionsWithoutTags(t *testing.T) {
	_, cl := fakeKafka(t, kgo.MaxVersions(kversion.V1_1_0()))
	if err := CommitReset(t.Context(), cl, "g", offsetsIn("t")); err != nil {
		t.Fatal(err)
	}
	got, err := DeleteWholeGroups(t.Context(), cl, []string{"g"})
	if err != nil || len(got) != 1 || got["g"].Err != nil {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestResetIsTaggedAndReportsAMissingTopic(t *testing.T) {
	c, cl := fakeKafka(t)
	var tagged atomic.Bool
	c.ControlKey(kmsg.OffsetCommit.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		tagged.Store(kafkaext.Has(&req.(*kmsg.OffsetCommitRequest).UnknownTags, kafkaext.ResetTag))
		return nil, nil, false
	})
	err := CommitReset(t.Context(), cl, "g", offsetsIn("missing", "t"))
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !tagged.Load() {
		t.Errorf("error %v, tagged: %v", err, tagged.Load())
	}
	committed, err := kadm.NewClient(cl).FetchOffsets(t.Context(), "g")
	if o, _ := committed.Lookup("t", 0); err != nil || o.At != 7 {
		t.Errorf("%+v, %v", committed, err)
	}
}
