package migrate

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// startIdle starts a program that echoes its input, and waits until it runs. It ends
// with the test.
func startIdle(t *testing.T, cmd *exec.Cmd) {
	in, err := cmd.StdinPipe()
	noError(t, err)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	t.Cleanup(func() { noError(t, errors.Join(in.Close(), cmd.Wait())) })
	_, err = in.Write([]byte("\n"))
	noError(t, err)
	_, err = out.Read(make([]byte, 1))
	noError(t, err)
}

// startNamed starts an idle shell whose command line has a program's name, a main class and a file.
func startNamed(t *testing.T, program, class, file string) {
	startIdle(t, &exec.Cmd{Path: "/bin/sh", Args: []string{program, "-c", "while read line; do echo; done", class, file}})
}

func TestSearchPrefersDirectoriesToCommandLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	putFile(t, "", file)
	startNamed(t, "java", kafkaStandIn, file)
	startNamed(t, "kafka-run-class.sh", kafkaStandIn, file)
	startNamed(t, "java", zooKeeperStandIn, file)
	locked := t.TempDir()
	startStandIn(t, kafkaStandIn, locked) // its JVM.File is the directory
	unused := t.TempDir()
	for name, c := range map[string]struct {
		named, prepared string
		phase           phase
		explicit        bool
		want            string // the JVM.File that is found
	}{
		"named directory":     {named: locked, prepared: unused, phase: prepared, want: locked},
		"directory of a flag": {named: unused, prepared: locked, phase: prepared, explicit: true},
		"prepared directory":  {named: unused, prepared: locked, phase: prepared, want: locked},
		"no earlier step":     {named: unused, prepared: unused, want: file},
		"rolled back":         {named: unused, prepared: locked, phase: rolledBack, want: file},
	} {
		t.Run(name, func(t *testing.T) {
			s := Search{File: file, Named: reopenHost(t, c.named).Site, Prepared: reopenHost(t, c.prepared).Site, Explicit: c.explicit}
			s.Prepared.record.Phase = c.phase
			found, err := s.Run(t.Context())
			noError(t, err)
			expectEqual(t, found.JVM.File, c.want)
		})
	}
}

func TestKafkaIsNotTakenOverOnceTheNodeHasReplacedIt(t *testing.T) {
	dir := t.TempDir()
	startStandIn(t, kafkaStandIn, dir)
	for p, seen := range map[phase]bool{prepared: true, started: false, exported: false} {
		h := reopenHost(t, dir)
		h.record.Phase = p
		expectEqual(t, h.sightKafka().JVM.Known(), seen)
	}
	expectEqual(t, reopenHost(t).sightKafka(), Sighting{Failure: process.ErrNone})
}

func TestProgramWithoutArgumentsIsNotTakenForZooKeeper(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	socket, err := l.File()
	noError(t, errors.Join(err, l.Close()))
	cmd := exec.Command("cat")
	cmd.ExtraFiles = []*os.File{socket}
	startIdle(t, cmd)
	noError(t, socket.Close())
	_, _, err = runningServer(t.Context(), l.Addr().String())
	expectError(t, err, "is not a ZooKeeper server")
}

func TestServerOnABrokersHostIsReportedOnlyIfNothingIdentifiesIt(t *testing.T) {
	dir := t.TempDir()
	putFile(t, "dataDir="+dir, dir, "zoo.cfg")
	server := &zooKeeperServer{Dirs: []string{dir}, Voters: []int{0}, Quorum: 1}
	for name, c := range map[string]struct {
		live             bool
		zooConfig        string
		remembered, want *zooKeeperServer
		warning          string
	}{
		"running":    {live: true, warning: "were not found"},
		"stopped":    {},
		"remembered": {live: true, remembered: server, want: server},
		"--zoo-cfg":  {live: true, zooConfig: filepath.Join(dir, "zoo.cfg"), want: server},
	} {
		t.Run(name, func(t *testing.T) {
			h := reopenHost(t, t.TempDir())
			h.ZooConfig = c.zooConfig
			h.record.Server = c.remembered
			in := newInspection()
			in.tree.Live = c.live
			in.plan.Derived[zooKeeperListenerKey] = openPort(t).String() // its process is no ZooKeeper
			noError(t, h.newPlanner().planServer(t.Context(), in))
			expectEqual(t, in.plan.Server, c.want)
			expectFindings(t, in.findings, c.warning)
		})
	}
}
