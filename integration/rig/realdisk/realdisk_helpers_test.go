package realdisk

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

var victims = flag.String("victims", "", "run as the child process of TestKilledRunLeavesNothing")

func TestMain(m *testing.M) {
	if IsServer() {
		if err := Serve(); err != nil {
			log.Fatal(err)
		}
		return
	}
	flag.Parse()
	if !testing.Short() && Check("ext4") == nil {
		if err := Isolate(); err != nil {
			log.Fatal(err)
		}
	}
	if *victims != "" {
		log.Fatal(dieWhileSyncing(flag.Arg(0), flag.Arg(1)))
	}
	m.Run()
}

func writeSynced(name string, data []byte) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// dieWhileSyncing kills the victims at the worst time: with dirty pages, and with a thread that
// waits uninterruptibly for a held flush. It prints the sysfs file that names the loop device's
// attachment, the content of that file, and the server's process ID.
func dieWhileSyncing(dir, fileSystem string) error {
	s, err := Start(dir, fileSystem, 1)
	if err != nil {
		return err
	}
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, file := range files {
		if backing, _ := os.ReadFile(file); strings.Contains(string(backing), dir) {
			sequence, _ := os.ReadFile(filepath.Join(file, "../../diskseq"))
			fmt.Println(filepath.Join(file, "../../diskseq"), strings.TrimSpace(string(sequence)), s.server.Process.Pid)
		}
	}
	if err := os.WriteFile(filepath.Join(s.Disks[0].Dir, "dirty"), sectors("dirty"), 0o600); err != nil {
		return err
	}
	return s.CutPower(s.Disks, rand.New(rand.NewPCG(1, 0)), func() {
		go writeSynced(filepath.Join(s.Disks[0].Dir, "syncing"), sectors("syncing"))
		time.Sleep(100 * time.Millisecond) // the test must pass wherever the sync has got to
		if *victims != "client" {
			_ = s.server.Process.Kill()
		}
		if *victims != "server" {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
	})
}
