package verify

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// runWithPendingRecords returns a run whose producer waits for a broker that never responds.
func runWithPendingRecords(t *testing.T, life context.Context) *Run {
	hangsUp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hangsUp.Close() })
	go func() {
		for conn, err := hangsUp.Accept(); err == nil; conn, err = hangsUp.Accept() {
			conn.Close()
		}
	}()
	r := newRun(newLoad(life, Options{Brokers: []string{hangsUp.Addr().String()}, Rate: 100, Patience: time.Millisecond}))
	if err := r.records.startProducer("p"); err != nil {
		t.Fatal(err)
	}
	testtool.Eventually(t, time.Minute, func() error {
		if r.Numbers().Stall == 0 {
			return errors.New("no record is pending")
		}
		return nil
	})
	return r
}

func TestAbandonedRunReportsNoStall(t *testing.T) {
	life, abandon := context.WithCancel(t.Context())
	r := runWithPendingRecords(t, life)
	abandon()
	r.writers.end()
	if faults := r.ledger.verdict().Faults; len(faults) > 0 {
		t.Error(faults)
	}
}

// A cluster that acknowledges nothing loses nothing, but must still fail verification.
func TestUnacknowledgedRecordsAreAFault(t *testing.T) {
	r := runWithPendingRecords(t, t.Context())
	r.writers.end()
	if faults := r.ledger.verdict().Faults; len(faults) != 1 || faults[0].Rule != "unanswered" {
		t.Error(faults)
	}
	if _, expected := r.progress.now()["the records of p"]; !expected {
		t.Error("the producer's progress is not monitored")
	}
}
