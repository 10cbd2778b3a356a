package maintenance

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const logPath = "data/t-0"

var (
	topicID  = id.TopicID([]byte("0123456789abcdef"))
	keptPath = log.KeptPath(logPath, logdir.EncodeID(topicID))
	errDisk  = errors.New("disk error")
)

// fixture is broker 1, which has a closed log of t-0. The metadata assigns t-0 to broker 2.
type fixture struct {
	*Deleter
	t        *testing.T
	disk     *vfs.Mem
	metadata *state.Rehearsal
	fails    func(vfs.Op) bool // may be nil
}

// withLog runs a subtest in virtual time.
func withLog(t *testing.T, name string, test func(*fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &fixture{t: t, disk: vfs.NewMem(nil)}
			f.assignTo(2)
			e := &env.Env{
				Workers: 1, Clock: clock.System{}, Log: slog.New(slog.DiscardHandler),
				Self:        func() (id.BrokerID, id.BrokerEpoch) { return 1, 1 },
				Disk:        func(string) (int64, int64) { return -1, -1 },
				InitialView: func() *state.View { return f.metadata.View() },
				Propose:     func(_ context.Context, c *pb.Command) (*pb.Result, error) { return f.metadata.Do(0, c), nil },
			}
			e.FS = vfs.WithFaults(f.disk, func(op vfs.Op) error {
				if f.fails != nil && f.fails(op) {
					return errDisk
				}
				return nil
			})
			f.writeLog()
			dirs := logdir.NewSet(e, []string{"data"})
			f.check(dirs.Open("raft", nil))
			f.Deleter = NewDeleter(e, replica.NewSet(e, dirs), dirs)
			test(f)
			f.fails = nil
			f.check(dirs.Close())
		})
	})
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) assignTo(b id.BrokerID) {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1})
	im.AddBroker(state.Broker{ID: 2})
	f.check(im.AddTopic("t", topicID, []state.Partition{{Replicas: []id.BrokerID{b}, ISR: []id.BrokerID{b}, LeaderEpoch: 1}}))
	f.metadata = im.Finish().View().Rehearse()
}

// row returns the partition's metadata, which no other goroutine reads, for the test to change.
func (f *fixture) row() *state.Partition {
	row, _ := f.metadata.View().Partition("t", 0)
	return row
}

func (f *fixture) do(c *pb.Command) {
	f.t.Helper()
	res := f.metadata.Do(0, c)
	if res.Code != pb.Code_OK {
		f.t.Fatal(res)
	}
}

func (f *fixture) writeLog() {
	l, _, err := log.Open(f.disk, logPath, log.Config{}, 0)
	f.check(err)
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Value: []byte("the record")}})
	f.check(err)
	_, err = l.AppendAsLeader(batch, 0, 0)
	f.check(errors.Join(err, l.Close(), log.WriteMetadata(f.disk, logPath, topicID)))
}

func (f *fixture) expectRecord(dir string, want bool) {
	f.t.Helper()
	data, err := vfs.ReadFile(f.disk, filepath.Join(dir, "00000000000000000000.log"))
	if bytes.Contains(data, []byte("the record")) != want {
		f.t.Errorf("%s has the record: %v, want %v (%v)", dir, !want, want, err)
	}
}

// failOn fails all operations on the paths with a suffix.
func (f *fixture) failOn(suffix string) {
	f.fails = func(op vfs.Op) bool { return strings.HasSuffix(op.Name, suffix) }
}

func (f *fixture) registerAt(epoch id.BrokerEpoch) {
	f.env.Self = func() (id.BrokerID, id.BrokerEpoch) { return 1, epoch }
}

func (f *fixture) deleteTopic(delay time.Duration) {
	f.do(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t", DefaultDelayMs: delay.Milliseconds()}}})
}

func (f *fixture) undeleteTopic() {
	f.do(&pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: topicID[:]}}})
}

func (f *fixture) pauseRetention() {
	f.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{
		Type: "brokers", Name: state.AllBrokers, ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: state.RetentionPaused, Value: "true"}}}}})
}

// unobstructed names the case of each table in which the log must be deleted.
const unobstructed = "unobstructed"

func TestUnassignedLogIsKeptInDoubt(t *testing.T) {
	for name, obstruct := range map[string]func(*fixture){
		unobstructed:                   func(*fixture) {},
		"unregistered":                 func(f *fixture) { f.registerAt(0) },
		"view before the registration": func(f *fixture) { f.registerAt(2) },
		"assigned back":                func(f *fixture) { f.assignTo(1) },
		"another topic ID":             func(f *fixture) { f.check(log.WriteMetadata(f.disk, logPath, id.TopicID{9})) },
		"unreadable topic ID":          func(f *fixture) { f.failOn("partition.metadata") },
		"unlistable directory": func(f *fixture) {
			f.assignTo(1)
			f.fails = func(op vfs.Op) bool {
				listing := op.Kind == vfs.OpReadDir && filepath.Base(op.Name) == "t-0"
				if listing {
					f.fails = nil // so that a removal would succeed
				}
				return listing
			}
		},
		"metadata recovery": func(f *fixture) { f.row().LeaderEpoch = 1 << 30 },
		"unclean election":  func(f *fixture) { f.row().UncleanEpoch = 1 },
		"unclean election and unreadable log": func(f *fixture) {
			f.row().UncleanEpoch = 1
			f.failOn(".log")
		},
	} {
		withLog(t, name, func(f *fixture) {
			obstruct(f)
			f.ScanUnknown(f.metadata.View())
			f.expectRecord(logPath, name != unobstructed)
		})
	}
}

func TestTopicDeletionRequiresTheDeletedID(t *testing.T) {
	for name, obstruct := range map[string]func(*fixture){
		unobstructed:          func(*fixture) {},
		"exists again":        func(f *fixture) { f.assignTo(1) },
		"another topic ID":    func(f *fixture) { f.check(log.WriteMetadata(f.disk, logPath, id.TopicID{9})) },
		"unreadable topic ID": func(f *fixture) { f.failOn("partition.metadata") },
	} {
		withLog(t, name, func(f *fixture) {
			f.deleteTopic(0)
			obstruct(f)
			f.DeleteTopics([]DeletedTopic{{Name: "t", ID: topicID}, {}}) // TakeFailed adds the zero value
			f.expectRecord(logPath, name != unobstructed)
		})
	}
}

func TestDeletedTopicIsFreedEarlyOnlyAfterItsRelease(t *testing.T) {
	respond := func(res *pb.Result, err error) func(*fixture) {
		return func(f *fixture) {
			f.env.Propose = func(context.Context, *pb.Command) (*pb.Result, error) { return res, err }
		}
	}
	for name, obstruct := range map[string]func(*fixture){
		unobstructed:                   func(*fixture) {},
		"enough space":                 func(f *fixture) { f.env.Disk = func(string) (int64, int64) { return 1 << 30, 1 << 30 } },
		"view before the registration": func(f *fixture) { f.registerAt(2) },
		"retention paused":             (*fixture).pauseRetention,
		"no quorum":                    respond(nil, errors.New("no quorum")),
		"release rejected":             respond(&pb.Result{Code: pb.Code_INVALID}, nil),
		"undeleted": func(f *fixture) {
			f.undeleteTopic()
			other := id.TopicID{9} // keeps the purge looking for space
			f.do(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
				Name: "other", TopicId: other[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}})
			f.do(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "other", DefaultDelayMs: time.Hour.Milliseconds()}}})
			f.DeleteTopics([]DeletedTopic{{Name: "other", ID: other}})
		},
		"undeleted during the release, on a full disk": func(f *fixture) {
			f.dirs.Events = logdir.Events{SpaceChanged: func() {}, Unwritable: func() {}}
			f.dirs.All[0].MarkFull(errDisk)
			respond(&pb.Result{Code: pb.Code_UNKNOWN_TOPIC}, nil)(f)
		},
	} {
		withLog(t, name, func(f *fixture) {
			f.deleteTopic(time.Hour)
			f.DeleteTopics([]DeletedTopic{{Name: "t", ID: topicID}})
			f.expectRecord(keptPath, true)
			f.env.Disk = func(string) (int64, int64) { return 1 << 30, 0 }
			obstruct(f)
			ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
			defer cancel()
			f.Purge(ctx, f.dirs.All[0], func(due DeletedTopic) { f.DeleteTopics([]DeletedTopic{due}) })
			f.expectRecord(keptPath, name != unobstructed)
		})
	}
}

func TestSetAsideLogStaysForTheDeleteDelay(t *testing.T) {
	withLog(t, "one hour", func(f *fixture) {
		aside, err := log.SetAside(f.disk, logPath, "divergent")
		f.check(err)
		f.deleteTopic(time.Hour)
		f.DeleteTopics([]DeletedTopic{{Name: "t", ID: topicID}})
		f.expectRecord(aside, true)
	})
}

func TestUndeleteSetsAsideTheLogThatHasItsName(t *testing.T) {
	withLog(t, "both have records", func(f *fixture) {
		f.check(f.disk.Rename(logPath, keptPath))
		f.writeLog()
		var aside string
		f.check(f.dirs.All[0].Undelete(id.TopicPartition{Topic: "t"}, topicID, func(path string) { aside = path }))
		f.expectRecord(logPath, true)
		f.expectRecord(aside, true)
	})
}

// After a crash, a partly removed directory could otherwise have its old name.
func TestDiscardedLogStaysUntilItsRenameIsDurable(t *testing.T) {
	withLog(t, "failed sync", func(f *fixture) {
		f.check(log.Discard(f.disk, logPath, "id"))
		f.fails = func(op vfs.Op) bool { return op.Kind == vfs.OpSyncDir }
		f.dirs.All[0].FinishDeletes("test")
		f.expectRecord(logPath+".id-delete", true)
		retries := f.TakeFailed()
		if len(retries) == 0 {
			f.t.Error("the deletion will not be retried")
		}
	})
}
