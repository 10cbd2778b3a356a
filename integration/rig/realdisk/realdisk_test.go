//go:build release

// CI leaves out tests that need root, a time namespace or loop devices.

package realdisk

import (
	"errors"
	"fmt"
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
