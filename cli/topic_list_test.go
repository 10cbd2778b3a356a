package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
)

func TestTopicListSortsBySize(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(1, "a", "b"))
	do := runnerFor(t, b)
	do("x\n", "produce -t b")
	for flags, want := range map[string]string{"": `SIZE\na .*\nb `, " --sort size": `SIZE\nb .*[1-9]\d* B\na `} {
		if got := do("", "topic list"+flags); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%q:\n%s", flags, got)
		}
	}
	if r := run(t, "", "topic", "list", "--sort", "age", "-b", b); r.failure == nil || !strings.Contains(r.failure.Error(), "use name or size") {
		t.Errorf("%+v", r)
	}
}

func TestTopicSizeCountsEachAssignedReplicaOnce(t *testing.T) {
	dir := func(size int64, isFuture bool) kadm.DescribedLogDir {
		return kadm.DescribedLogDir{Topics: kadm.DescribedLogDirTopics{"t": {0: {Size: size, IsFuture: isFuture}}}}
	}
	for want, dirs := range map[string]kadm.DescribedAllLogDirs{
		"unknown":       nil,
		"at least 10 B": {1: {"a": dir(10, false)}, 2: {"b": dir(5, true)}, 3: {"a": dir(7, false)}},
		"30 B":          {1: {"a": dir(10, false)}, 2: {"a": dir(20, false)}},
	} {
		v := topicInfo{Name: "t", Partitions: []partitionInfo{{Replicas: []int32{1, 2}}}}
		v.addSizes(dirs)
		if got := v.sizeText(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCreatingAnExistingTopicShowsItsShape(t *testing.T) {
	b := fakeCluster(t)
	mustRun(t, "", "topic", "create", "t", "-p", "6", "-r", "3", "-b", b)
	for flags, warning := range map[string]string{"": "", "-p 6 -r 3": "", "-p 12": "keeps its 6 partitions instead of 12", "-r 2": "factor of 3 instead of 2"} {
		r := run(t, "", strings.Fields("topic create t --if-not-exists -b "+b+" "+flags)...)
		warnsAsWanted := strings.Contains(r.err, warning) && (r.err == "") == (warning == "")
		if r.out != "t already exists with 6 partitions and replication factor 3\n" || !warnsAsWanted {
			t.Errorf("%q: %+v", flags, r)
		}
	}
	if r := run(t, "", "config", "set", "topic", "t", "min.insync.replicas=5", "-b", b); !strings.Contains(r.err, "exceeds the replication factor of 3") {
		t.Errorf("%+v", r)
	}
}
