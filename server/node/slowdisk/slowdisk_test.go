package slowdisk

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestProbeNamesTheSlowestDirectory(t *testing.T) {
	for _, delay := range []time.Duration{300 * time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			mem, dirs := vfs.NewMem(nil), []string{"/fast", "/slow", "/broken"}
			for _, dir := range dirs {
				if err := mem.MkdirAll(dir); err != nil {
					t.Fatal(err)
				}
			}
			var syncs atomic.Int32
			p := prober{dirs: func() []string { return dirs }, pending: map[string]*probe{}, fs: vfs.WithFaults(mem, func(op vfs.Op) error {
				switch {
				case op.Kind != vfs.OpSync:
				case strings.Contains(op.Name, "slow"):
					syncs.Add(1)
					time.Sleep(delay)
				case strings.Contains(op.Name, "broken"):
					return syscall.EIO
				}
				return nil
			})}
			for range 2 {
				begun := time.Now()
				if m := p.measure(); m.Dir != "/slow" || m.Took < min(delay, probeWait) || m.Scheduling != 0 || time.Since(begun) > roundInterval {
					t.Errorf("syncs of %v: measured %+v in %v", delay, m, time.Since(begun))
				}
			}
			time.Sleep(delay)
			if left, _ := mem.ReadDir("/slow"); len(left) > 0 || syncs.Load() != 1 {
				t.Errorf("%d syncs left the files %v; want one sync and no files", syncs.Load(), left)
			}
		})
	}
}

func TestDemotionObstacles(t *testing.T) {
	s := state.New()
	apply := func(c *pb.Command) *pb.Result {
		c.Version = state.CommandVersion
		data, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		return s.Apply(s.View().Index()+1, 1, data).Settled[0].Result
	}
	want := func(enabled bool, text string) {
		t.Helper()
		self, _ := s.View().Broker(1)
		if got := demotionObstacle(s.View(), self, enabled); !strings.Contains(got, text) || text == "" && got != "" {
			t.Errorf("obstacle %q, want %q", got, text)
		}
	}
	configure := func(value string) {
		apply(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "brokers", Name: state.AllBrokers, Entries: []*pb.ConfigEntry{{Name: state.SlowBrokerDemotion, Value: value}}}}})
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MinServedLevel}}})
	var epoch uint64
	for b := int32(1); b <= 2; b++ {
		epoch = apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: fmt.Sprint(b), Nonce: "n", WantedId: b, MinLevel: 1, MaxLevel: state.MaxLevel}}}).Epoch
	}
	want(true, "")
	want(false, "is false")
	configure("false")
	want(true, "is false")
	configure("true")
	want(false, "")
	apply(&pb.Command{Body: &pb.Command_SetBrokerDemoted{SetBrokerDemoted: &pb.SetBrokerDemoted{Broker: 2, Epoch: epoch, Demoted: true}}})
	want(true, "broker 2 already is")
}
