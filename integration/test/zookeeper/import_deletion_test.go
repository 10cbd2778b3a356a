package zookeeper

import (
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// importSides are the source and the target of `zk import`. Each is a cluster with a session.
type importSides struct {
	t              *testing.T
	source, target *zk.Conn
	command        []string
}

func startImportSides(t *testing.T) importSides {
	source := harness.Start(t, harness.Options{}).ZooKeeper()
	target := harness.Start(t, harness.Options{}).ZooKeeper()
	return importSides{
		t:       t,
		source:  fixture.DialZK(t, source),
		target:  fixture.DialZK(t, target),
		command: []string{"zk", "import", "--from", source, "--zookeeper", target},
	}
}

// create creates znodes, each given as PATH or PATH=DATA.
func (s importSides) create(side *zk.Conn, flags int32, znodes ...string) {
	s.t.Helper()
	for _, znode := range znodes {
		name, data, _ := strings.Cut(znode, "=")
		if _, err := side.Create(name, []byte(data), flags, zk.WorldACL(zk.PermAll)); err != nil {
			s.t.Fatalf("%s: %v", name, err)
		}
	}
}

func (s importSides) run(flags ...string) {
	s.t.Helper()
	if out, err := fixture.RunCLI(s.t, "", append(s.command, flags...)...); err != nil {
		s.t.Fatalf("zk import %v: %v\n%s", flags, err, out)
	}
}

// checkTarget compares /app and its descendants at the target with znodes in the notation of create.
func (s importSides) checkTarget(znodes ...string) error {
	want := map[string]string{}
	for _, znode := range znodes {
		name, data, _ := strings.Cut(znode, "=")
		want[name] = data
	}
	got := map[string]string{}
	for queue := []string{"/app"}; len(queue) > 0; queue = queue[1:] {
		data, _, err := s.target.Get(queue[0])
		if err != nil {
			return err
		}
		got[queue[0]] = string(data)
		children, _, err := s.target.Children(queue[0])
		if err != nil {
			return err
		}
		for _, child := range children {
			queue = append(queue, path.Join(queue[0], child))
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("the target has %q, want %q", got, want)
	}
	return nil
}

func (s importSides) wantTarget(znodes ...string) {
	s.t.Helper()
	if err := s.checkTarget(znodes...); err != nil {
		s.t.Fatal(err)
	}
}

func (s importSides) awaitTarget(znodes ...string) {
	s.t.Helper()
	testtool.Eventually(s.t, harness.StartLimit, func() error { return s.checkTarget(znodes...) })
}

func TestImportDeletesTargetOnlyZnodesOnRequest(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := startImportSides(t)
		s.create(s.source, 0, "/app", "/app/both=new", "/app/added=a")
		s.create(s.source, zk.FlagEphemeral, "/app/session")
		s.create(s.target, 0, "/app", "/app/both=old", "/app/extra", "/app/extra/child", "/app/locks", "/outside")
		s.create(s.target, zk.FlagEphemeral, "/app/locks/held")

		s.run("--delete", "--dry-run")
		s.wantTarget("/app", "/app/both=old", "/app/extra", "/app/extra/child", "/app/locks", "/app/locks/held")
		s.run()
		s.wantTarget("/app", "/app/both=new", "/app/added=a", "/app/extra", "/app/extra/child", "/app/locks", "/app/locks/held")
		s.run("--delete", "--path", "/app")
		s.wantTarget("/app", "/app/both=new", "/app/added=a", "/app/locks", "/app/locks/held")
		if exists, _, err := s.target.Exists("/outside"); err != nil || !exists {
			t.Errorf("a znode outside --path exists: %v, %v", exists, err)
		}
	})
}

// Without --delete, a following import deletes only what it has seen at the source.
func TestFollowingImportRepeatsTheDeletionsOfTheSource(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := startImportSides(t)
		s.create(s.source, 0, "/app", "/app/deleted", "/app/replaced")
		s.create(s.target, 0, "/app", "/app/own", "/app/shared-name")
		s.create(s.source, zk.FlagEphemeral, "/app/shared-name")
		following := harness.StartCLI(t, "", append(s.command, "--follow")...)
		following.AwaitOutput("equal at")
		s.wantTarget("/app", "/app/deleted", "/app/replaced", "/app/own", "/app/shared-name")

		_, err := s.source.Multi(
			&zk.DeleteRequest{Path: "/app/deleted", Version: -1},
			&zk.DeleteRequest{Path: "/app/replaced", Version: -1},
			&zk.CreateRequest{Path: "/app/replaced", Acl: zk.WorldACL(zk.PermAll), Flags: zk.FlagEphemeral},
		)
		if err != nil {
			t.Fatal(err)
		}
		s.awaitTarget("/app", "/app/own", "/app/shared-name")
		following.Interrupt()
		s.wantTarget("/app", "/app/own", "/app/shared-name")
	})
}

// The ancestors of --path are copied only where the target lacks them.
func TestImportOfASubtreeKeepsExistingAncestors(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := startImportSides(t)
		s.create(s.source, 0, "/app=source", "/app/a=1", "/app/a/b=2", "/app/sibling")
		s.create(s.target, 0, "/app=target")
		s.run("--path", "/app/a/b")
		s.wantTarget("/app=target", "/app/a=1", "/app/a/b=2")

		if _, err := s.source.Set("/app/a/b", []byte("3"), -1); err != nil {
			t.Fatal(err)
		}
		s.run("--path", "/app/a/b")
		s.wantTarget("/app=target", "/app/a=1", "/app/a/b=3")
	})
}

func TestImportCreatesTheChrootOfTheTarget(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		s := startImportSides(t)
		s.command[len(s.command)-1] += "/app/in/chroot"
		s.create(s.source, 0, "/a=1")
		s.create(s.target, 0, "/app")
		s.run("--path", "/a", "--dry-run")
		s.wantTarget("/app")
		s.run("--path", "/a")
		s.wantTarget("/app", "/app/in", "/app/in/chroot", "/app/in/chroot/a=1")
	})
}
