package realdisk

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var victims = flag.String("victims", "", "run as the child process of TestKilledRunLeavesNothing")

func TestMain(m *testing.M) {
	if IsServer() {
		if err := Serve(); err != nil {
			log.Fatal(err)
		}
		return
	}
	if flag.Parse(); !testing.Short() && Check("ext4") == nil {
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

func TestFaultsReachTheFileSystem(t *testing.T) {
	for name := range fileSystems {
		t.Run(name, func(t *testing.T) {
			Need(t, name)
			s, err := Start(filepath.Join(t.TempDir(), "disks"), name, 1)
			must(t, err)
			defer func() { must(t, s.Close()) }()
			d := s.Disks[0]
			path := func(file string) string { return filepath.Join(d.Dir, file) }
			cut := func() { must(t, s.CutPower(s.Disks, rand.New(rand.NewPCG(testtool.Seed(t), 0)), func() {})) }

			must(t, writeSynced(path("synced"), sectors("s")), d.Reject(Rule{Containing: string(sectors("r")), Times: 1}))
			if err := writeSynced(path("rejected"), sectors("r")); !errors.Is(err, syscall.EIO) || !d.Writable() {
				t.Errorf("a rejected data write: %v; writable: %v", err, d.Writable())
			}
			cut()
			for file, survives := range map[string]bool{"synced": true, "rejected": false} {
				if got, err := os.ReadFile(path(file)); (string(got) == string(sectors(file[:1]))) != survives {
					t.Errorf("after the cut, the %s file has %.10q, %v", file, got, err)
				}
			}

			must(t, d.Fill(0))
			if err := writeSynced(path("large"), make([]byte, 4<<20)); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("a write to a full disk: %v", err)
			}
			must(t, d.Free(), writeSynced(path("large"), make([]byte, 4<<20)))

			must(t, d.Reject(Rule{Times: math.MaxInt}))
			testtool.Eventually(t, time.Minute, func() error {
				if writeSynced(path("empty"), nil) == nil || d.Writable() {
					return errors.New("the file system works without its journal")
				}
				return nil
			})
			if cut(); !d.Writable() {
				t.Error("the file system is not writable after a reboot")
			}
		})
	}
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

func TestKilledRunLeavesNothing(t *testing.T) {
	for name := range fileSystems {
		for _, victims := range []string{"client", "server", "both"} {
			t.Run(name+"/"+victims, func(t *testing.T) {
				Need(t, name)
				t.Parallel()
				dir := filepath.Join(t.TempDir(), "disks")
				client := testtool.Start(t, "client", exec.Command(os.Args[0], "-victims", victims, dir, name))
				if err := client.WaitFor(2 * time.Minute); !errors.As(err, new(*exec.ExitError)) {
					t.Fatalf("the client ended with %v", err)
				}
				var sequenceFile, sequence, server string
				_, err := fmt.Sscan(client.Tail(100), &sequenceFile, &sequence, &server)
				must(t, err)
				testtool.Eventually(t, time.Minute, func() error {
					// The kernel gives a device a new sequence number when it detaches.
					if now, err := os.ReadFile(sequenceFile); err != nil || strings.TrimSpace(string(now)) == sequence {
						return errors.Join(err, fmt.Errorf("%s is still attached", filepath.Dir(sequenceFile)))
					}
					if stat, err := os.ReadFile("/proc/" + server + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
						return fmt.Errorf("the server still runs: %s", stat)
					}
					return nil
				})
				if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), dir) {
					t.Errorf("mounts remain: %v\n%s", err, mounts)
				}
			})
		}
	}
}

func TestExistingImagesAreNotFormatted(t *testing.T) {
	image := filepath.Join(t.TempDir(), "image")
	must(t, os.WriteFile(image, []byte("data"), 0o600))
	if err := (&Set{fileSystem: "ext4"}).format(image); !errors.Is(err, os.ErrExist) {
		t.Errorf("got %v, want a refusal", err)
	}
}
