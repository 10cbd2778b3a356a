package display

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupKind(t *testing.T) {
	for _, c := range []struct {
		members  []string
		protocol string
		assigned bool
		want     string
	}{{nil, "", false, "offsets only"}, {nil, "consumer", false, "classic"}, {nil, "consumer", true, "consumer"}, {nil, "connect", false, "connect"},
		{[]string{Streams}, "streams", false, "streams"}, {nil, "streams", false, "streams"}, {[]string{ZooKeeper, Consumer}, "consumer", true, "mixed"},
		{[]string{Classic}, "consumer", true, "consumer"}, {[]string{ZooKeeper}, "consumer", false, "zookeeper"}} {
		if got := GroupKind(c.members, c.protocol, c.assigned); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestZooKeeperHost(t *testing.T) {
	for in, want := range map[string]string{"zookeeper/10.0.0.1": "/10.0.0.1", "zookeeper": "", "/10.0.0.1": "no", "zookeeper1.example": "no"} {
		host, ok := ZooKeeperHost(in)
		if ok != (want != "no") || ok && host != want {
			t.Errorf("%s: %q %v", in, host, ok)
		}
	}
}

func TestPartitions(t *testing.T) {
	var p Partitions
	Add[int32](&p, 1, []int32{1, 2}, []int32{1, 2})
	Add[int32](&p, 2, []int32{1, 2}, []int32{2})
	Add[int32](&p, -1, []int32{1, 2}, []int32{1})
	if p.All != 3 || p.UnderReplicated != 1 || p.Offline != 1 || p.Leads[1] != 1 || p.InSync[1] != 2 || p.InSync[2] != 2 {
		t.Errorf("%+v", p)
	}
}

func TestQuorum(t *testing.T) {
	for answering, want := range []string{"0 of 3 voters reachable, 2 required", "1 of 3 voters reachable, 2 required", "2 of 3 voters reachable, no failure tolerated",
		"3 of 3 voters reachable, 1 failure tolerated"} {
		q := &kmsg.DescribeQuorumResponseTopicPartition{}
		for i := range 3 {
			r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
			r.LogEndOffset = -1
			if i < answering {
				r.LogEndOffset = 7
			}
			q.CurrentVoters = append(q.CurrentVoters, r)
		}
		if got := QuorumOf(q).String(); got != want {
			t.Errorf("%d voters reachable: %s", answering, got)
		}
	}
}

func TestThousands(t *testing.T) {
	for in, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567", -1234: "-1,234"} {
		if got := Thousands(in); got != want {
			t.Errorf("%d: %s", in, got)
		}
	}
}

func TestAbbreviate(t *testing.T) {
	names := []string{"a", "b", "c", "d", "e", "f", "g"}
	for n, want := range map[int]string{0: "", 5: "a, b, c, d, e", 7: "a, b, c, d, e, and 2 more"} {
		if got := Abbreviate(names[:n]); got != want || names[5] != "f" {
			t.Errorf("%d of %q: %q, want %q", n, names, got, want)
		}
	}
}

func TestBytes(t *testing.T) {
	for in, want := range map[int64]string{0: "0 B", 999: "999 B", 1000: "1.0 KB", 9949: "9.9 KB", 9951: "10 KB", 999_499: "999 KB", 999_500: "1.0 MB", 1_234_567_890: "1.2 GB"} {
		if got := Bytes(in); got != want {
			t.Errorf("%d: %s, want %s", in, got, want)
		}
	}
}
