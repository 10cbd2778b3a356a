package process

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestStartScriptSucceedsAlthoughItsDaemonKeepsTheOutputOpen(t *testing.T) {
	c := Command{Path: "/bin/sh", Args: []string{"sh", "-c", "sleep 600 & echo $! >pid"}, Env: os.Environ(), Dir: t.TempDir(), UID: uint32(os.Geteuid())}
	runErr := c.Run(t.Context())
	text, err := os.ReadFile(filepath.Join(c.Dir, "pid"))
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(t, err)
	must(t, errors.Join(runErr, unix.Kill(pid, unix.SIGKILL)))
}

func TestMessageWithoutSocketsHandsOverNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "handover")
	listeners, err := Receive(path, func() error {
		fd, err := unixSocket(path, unix.Connect)
		if err != nil {
			return err
		}
		_, err = unix.Write(fd, []byte{0})
		return errors.Join(err, unix.Close(fd))
	})
	if err != nil || len(listeners) > 0 {
		t.Errorf("got %v, %v", listeners, err)
	}
}
