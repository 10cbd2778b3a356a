package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestPatternsSelectGroupsByTheirIDs(t *testing.T) {
	for _, c := range []struct {
		include, exclude, groupID string
		want                      bool
	}{
		{".*", "", "", true},
		{".*", "", "a\n", true},
		{".*", "_.*", "", true},
		{"app.*", "", "app\x00", true},
		{"", "", "", false},
		{"orders", "", "", false},
		{".*", "^$", "", false},
		{".*", "a," + state.GroupName(""), "", false},
		{state.GroupName("(\x00"), "", "(\x00", true},
	} {
		f, err := newFilter(c.include, c.exclude)
		if err != nil || f.matches(state.GroupName(c.groupID)) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// serveGroup makes the source respond to every OffsetFetch: with offset 5 or an error for groupID, and with none for
// other groups.
func serveGroup(source *kfake.Cluster, groupID string, code int16) {
	topicID, offset := source.TopicInfo("t").TopicID, int64(5)
	if code != 0 {
		offset = -1
	}
	source.ControlKey(int16(kmsg.OffsetFetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		source.KeepControl()
		req, resp := request.(*kmsg.OffsetFetchRequest), request.ResponseKind().(*kmsg.OffsetFetchResponse)
		if req.Version < 8 && req.Group == groupID {
			resp.Topics = []kmsg.OffsetFetchResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetFetchResponseTopicPartition{{Offset: offset, ErrorCode: code}}}}
		}
		if req.Version >= 8 && req.Groups[0].Group == groupID {
			topic := kmsg.OffsetFetchResponseGroupTopic{Topic: "t", TopicID: topicID, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: offset}}}
			resp.Groups = []kmsg.OffsetFetchResponseGroup{{Group: groupID, ErrorCode: code, Topics: []kmsg.OffsetFetchResponseGroupTopic{topic}}}
		}
		return resp, nil, true
	})
}

func TestOffsetsOfAnyGroupIDAreCopied(t *testing.T) {
	denied := kerr.GroupAuthorizationFailed.Code
	for name, c := range map[string]struct {
		groupID, patterns string
		old, unlisted     bool // an old source does not list a group that has only offsets
		code              int16
		copied, reported  bool
	}{
		"empty":                {patterns: ".*", copied: true},
		"with a NUL":           {patterns: ".*", groupID: "a\x00", copied: true},
		"listed and denied":    {patterns: ".*", code: denied, reported: true},
		"unlisted":             {patterns: ".*", old: true, unlisted: true, copied: true},
		"unlisted and denied":  {patterns: ".*", old: true, unlisted: true, code: denied},
		"unlisted and failing": {patterns: ".*", old: true, unlisted: true, code: kerr.UnknownServerError.Code, reported: true},
		"named and denied":     {patterns: state.GroupName(""), old: true, unlisted: true, code: denied, reported: true},
	} {
		withMirror(t, name, func(f *fixture) {
			options := []kfake.Opt{kfake.SeedTopics(1, state.OffsetsTopic)}
			if c.old {
				options = append(options, kfake.MaxVersions(kversion.V0_10_1()))
			}
			source := f.startSource(options...)
			serveGroup(source, c.groupID, c.code)
			source.ControlKey(int16(kmsg.ListGroups), func(req kmsg.Request) (kmsg.Response, error, bool) {
				source.KeepControl()
				resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
				if !c.unlisted {
					resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: c.groupID}}
				}
				return resp, nil, true
			})
			m, l := *f.mirror(), &link{}
			m.Groups = c.patterns
			defer l.close()
			r, err := l.begin(f.t.Context(), &f.Config, &m)
			if err != nil {
				f.t.Fatal(err)
			}
			read := r.readOffsets(f.t.Context(), f.View().MirroredTopics("m"))
			r.storeOffsets(f.t.Context(), read.groups, []mirrorapi.Partition{f.progress})
			_, copied := f.View().Offset(state.GroupName(c.groupID), "t", 0)
			if copied != c.copied || len(r.problems) > 0 != c.reported {
				f.t.Errorf("copied: %t; problems: %q", copied, r.problems.lines())
			}
		})
	}
}
