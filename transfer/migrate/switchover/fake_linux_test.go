package switchover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// roleVariable makes the test binary act as a server. Its arguments are its address and its lock file.
const roleVariable = "TEST_SERVER_ROLE"

func TestMain(m *testing.M) {
	status, isLauncher := process.RunLauncher()
	if isLauncher {
		os.Exit(status)
	}
	if role := os.Getenv(roleVariable); role != "" {
		log.Fatal(runFakeServer(role, os.Args[1], os.Args[2]))
	}
	os.Exit(m.Run())
}

// runFakeServer serves until the test's directory is removed.
func runFakeServer(role, addr, lockFile string) error {
	dir := filepath.Dir(lockFile)
	go func() {
		for exists(dir) {
			time.Sleep(idleInterval)
		}
		os.Exit(0)
	}()
	lock, err := vfs.OS().Lock(lockFile)
	if err != nil {
		return err
	}
	defer lock.Close()
	var listeners []net.Listener
	if role == "barnabas" {
		listeners, err = ControlFiles{dir, dir}.Await(context.Background(), func() bool { return true })
	} else {
		listeners = make([]net.Listener, 1)
		var likeJava net.ListenConfig
		likeJava.SetMultipathTCP(false)
		listeners[0], err = likeJava.Listen(context.Background(), "tcp", addr)
	}
	if err != nil {
		return err
	}
	ended := make(chan error)
	for _, l := range listeners {
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil || exists(lockFile+".crash") {
					ended <- err
					return
				}
				_, _ = conn.Read(make([]byte, 100))
				_, _ = io.WriteString(conn, role)
				conn.Close()
			}
		}()
	}
	return <-ended
}

// newFakeHost returns an inspected host on which a Kafka and a ZooKeeper serve.
func newFakeHost(t *testing.T) *host {
	dir := t.TempDir()
	program, err := os.Executable()
	must(t, err)
	h := &host{agentDir: AgentDir(dir), log: log.New(io.Discard, "", 0)}
	h.ControlFiles = ControlFiles{dir, dir}
	h.MaxPause = time.Minute
	h.Self = process.Command{Path: filepath.Join(dir, "step"), Env: os.Environ(), Dir: dir, UID: uint32(os.Geteuid())}
	service := func(name string) *Service {
		s := &Service{Name: name, Addrs: []string{fmt.Sprint("127.0.0.1:", testtool.FreePort(t))}, Lock: filepath.Join(dir, name)}
		s.Process.Command = process.Command{Path: program, Args: []string{program, s.Addrs[0], s.Lock}, Env: []string{roleVariable + "=" + name}, Dir: dir, UID: h.Self.UID}
		return s
	}
	h.Kafka = service("Kafka")
	h.ZooKeeper = service("ZooKeeper")
	h.ZooKeeper.Lock = ""
	h.Barnabas = *service("barnabas")
	for _, s := range h.oldServers() {
		p, err := s.ensureRunning(t.Context(), h.agentDir)
		must(t, err)
		t.Cleanup(func() { must(t, p.Kill(context.Background())) })
		s.Process = *p
		s.Responds = true
		must(t, s.ensureServing(t.Context(), h.agentDir))
	}
	t.Cleanup(h.heldPorts.Close)
	writeScript(t, h.Self.Path, ":")
	must(t, h.Inspect(t.Context(), true))
	return h
}

func writeScript(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.WriteFile(file, []byte("#!/bin/sh\n"+text+"\n"), 0o755))
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

// expectServer checks who responds at the port of an old server.
func expectServer(t *testing.T, s *Service, want string) {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addrs[0])
	must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "who")
	must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute))))
	got, err := io.ReadAll(conn)
	if string(got) != want {
		t.Fatalf("got %q (%v) at the port of %s, want %s", got, err, s.Name, want)
	}
}
