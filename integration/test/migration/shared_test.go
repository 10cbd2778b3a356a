//go:build release

package migration

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// TestZooKeeperKeepsServingOtherApplications follows "Leave ZooKeeper running" through a switch, a rollback, a second
// switch and the finish. One client holds a lock in ZooKeeper and writes throughout.
func TestZooKeeperKeepsServingOtherApplications(t *testing.T) {
	for name, layout := range map[string]reference.Layout{
		"shared hosts and a chroot": {Release: "1.1.1", Brokers: 3, ZooKeepers: 3, Chroot: "/kafka"},
		"own host that refuses cons": {Release: "3.9.1", Brokers: 1, Separate: true,
			ZooKeeperConfig: []string{"4lw.commands.whitelist=srvr"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
			s.clients = &clients{cluster: newCluster(t, layout, false, "offsets.topic.replication.factor=1")}
			o := &operator{scenario: s, written: map[string]bool{}, unread: map[string]bool{}}
			s.declare("orders", s.spread(3), object{})
			s.startKafka()
			o.produce()
			o.readAs("readers", o.unread)

			s.say("Checking")
			checkLock := s.holdLock()
			hbase := s.zookeeper()
			defer hbase.Close()
			s.setZnodes(object{"/hbase/unchanged": 1, "/hbase/dropped": 2, "/storm/offset": 3})
			_, err := hbase.Create("/hbase/master", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
			s.must(err)
			_, err = hbase.Create("/hbase/tokens", nil, 0, zk.DigestACL(zk.PermAll, "hbase", userPassword))
			s.must(err)
			holder := o.checkApplications(hbase.SessionID(), layout.ZooKeeperConfig == nil)

			port := testtool.FreePort(t)
			leave := "--leave-znodes=/hbase," + holder
			s.must(os.WriteFile(filepath.Join(s.Dir, "secret"), []byte(rand.Text()), 0o600))
			s.refused(s.Brokers[0], "zookeeper.port=PORT", "prepare", leave)
			flags := []string{leave, "--override", fmt.Sprint("zookeeper.port=", port)}
			o.expectText(s.run(s.Brokers[:1], "check", flags...), "stays in ZooKeeper", "migrate adopt", "!stop ZooKeeper", "!zoo.cfg\n")
			o.switchBesideZooKeeper(flags)

			node, _, err := zk.Connect([]string{s.Brokers[0].Addr(port)}, 30*time.Second, zk.WithLogger(discard{}))
			s.must(err)
			if copied, _, err := node.Exists("/hbase"); copied || err != nil {
				t.Errorf("barnabas has a copy of /hbase: %v (%v)", copied, err)
			}
			_, err = node.Set("/storm/offset", []byte("4"), -1)
			s.must(err)
			node.Close()
			s.must(hbase.Delete("/hbase/dropped", -1))

			s.say("Rolling back")
			o.expectDryRun(s.Brokers[0], passes, "ZooKeeper keeps running", "!start ZooKeeper")
			s.stopBarnabas()
			s.run(s.Brokers, "rollback")
			s.StartKafka(s.Brokers...)
			s.AwaitMetadata()
			s.awaitInSync()
			o.produce()
			o.readAs("readers", o.unread)
			for at, want := range map[string]string{"/hbase/unchanged": "1", "/hbase/dropped": "", "/storm/offset": "4"} {
				if data, _, err := hbase.Get(at); string(data) != want {
					t.Errorf("%s is %q (%v), want %q", at, data, err, want)
				}
			}

			o.switchBesideZooKeeper(flags[1:]) // the list is remembered
			s.run(s.Brokers, "finish", "--yes")
			checkLock()
			if _, stat, err := hbase.Get("/hbase/master"); err != nil || stat.EphemeralOwner != hbase.SessionID() {
				t.Errorf("/hbase/master has lost its session: %+v, %v", stat, err)
			}
		})
	}
}

// checkApplications expects /hbase with its session, and returns the top-level znode of holdLock.
func (o *operator) checkApplications(session int64, allowsCons bool) (holder string) {
	var report struct {
		OtherApplications struct {
			Applications []struct {
				Path     string
				Hidden   []string
				Sessions []struct{ ID, Host string }
			}
		}
	}
	out, _ := o.command(o.Brokers[0], "check", "-o", "json").Output() // the hidden znode is a blocker
	o.must(json.Unmarshal(out, &report))
	text, _ := o.command(o.Brokers[0], "check").Output()
	o.t.Logf("%s", text)
	all := report.OtherApplications.Applications
	if len(all) != 3 || all[0].Path != "/hbase" || len(all[0].Hidden) != 1 || len(all[0].Sessions) != 1 || len(all[1].Sessions) != 1 {
		o.t.Fatalf("the applications are %+v", all)
	}
	for _, a := range all[:2] {
		if known := a.Sessions[0].Host != ""; known != allowsCons {
			o.t.Errorf("the session of %s is %+v", a.Path, a.Sessions)
		}
	}
	if want := fmt.Sprintf("%#x", session); all[0].Sessions[0].ID != want {
		o.t.Errorf("the session of /hbase is %+v, want %s", all[0].Sessions, want)
	}
	o.expectText(string(text), "OTHER APPLICATION", "the switch replaces it", "/hbase/tokens, which ACLs hide")
	if !allowsCons {
		o.expectText(string(text), "does not allow cons")
	}
	return all[1].Path
}

func (o *operator) switchBesideZooKeeper(flags []string) {
	o.say("Switching")
	o.run(o.Brokers, "prepare", flags...)
	o.refused(o.Brokers[0], "cannot be stopped", "switch", "--yes", "--skip-rehearsal")
	o.run(o.Brokers, "rehearse", "--peers")
	o.StopKafka(syscall.SIGTERM, o.Brokers...)
	o.expectText(o.run(o.Brokers, "adopt"), "!stop ZooKeeper")
	o.startNodes(o.Brokers)
	o.produce()
	o.readAs("readers", o.unread)
	o.run(o.Brokers, "verify")
}
