//go:build release

// CI leaves out tests that inject faults into broker processes in real time.

package main

import (
	"errors"
	"os"
	ossignal "os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A terminal signals the entire process group. The nodes must survive Ctrl-C until the verdict, and
// their directories must be removed after either signal.
func TestSignalsOfATerminal(t *testing.T) {
	for signal, want := range map[syscall.Signal]string{syscall.SIGINT: "PASSED", syscall.SIGHUP: "ended without a verdict"} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			caught := make(chan os.Signal, 1)
			ossignal.Notify(caught, signal) // the child would inherit an ignored signal, as under nohup
			defer ossignal.Stop(caught)
			folders := testtool.Folder(t)
			p := startChaos(t, "-seed 1 -time 1h -faults delay -rate 100", "BARNABAS_BIN="+harness.StruckBinary(t), "BARNABAS_LOGS="+folders, "BARNABAS_KEEP=")
			testtool.Eventually(t, 2*harness.StartLimit, func() error {
				if !strings.Contains(p.Tail(100), "brokers are running") {
					return errors.New("no broker runs")
				}
				return nil
			})
			if err := syscall.Kill(-p.Pid(), signal); err != nil {
				t.Fatal(err)
			}
			expectExit(t, p, interrupted, want)
			if left, err := os.ReadDir(folders); err != nil || len(left) > 0 {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}
