package groups

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// shareGroup collects the acknowledgments that the members of a share group report.
type shareGroup struct {
	t  *testing.T
	to fixture.Target

	// The keys are partition/offset, and the times are Unix milliseconds.
	mu        sync.Mutex
	accepted  map[string]int64 // when a member first saw its acknowledgment confirmed
	delivered map[string]int64 // a time before the last delivery
	unknown   map[string]bool  // the acknowledgment failed, or its member was killed first
	again     int              // records that came more than once
}

func newShareGroup(t *testing.T, to fixture.Target) *shareGroup {
	return &shareGroup{t: t, to: to, accepted: map[string]int64{}, delivered: map[string]int64{}, unknown: map[string]bool{}}
}

type shareMember struct {
	*testtool.Process
	stdin     io.Closer
	accepting map[string]bool // acknowledgments in flight, by partition/offset
	drained   chan struct{}   // closed once the process has exited and its output is parsed
}

// start runs a member, java44/Sharer.java.
func (s *shareGroup) start(name string) *shareMember {
	s.t.Helper()
	cmd := testtool.JavaCommand(context.Background(), s.t, testtool.Kafka44, filepath.Join("..", "..", "rig", "java44", "Sharer.java"), s.to.Bootstrap, "sharers", "work")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	out, in := io.Pipe()
	cmd.Stdout = in
	p := &shareMember{testtool.Start(s.t, name, cmd), stdin, map[string]bool{}, make(chan struct{})}
	go func() {
		<-p.Done()
		_ = in.Close()
	}()
	go s.listen(p, out)
	return p
}

func (s *shareGroup) listen(p *shareMember, out io.Reader) {
	defer close(p.drained)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var event, partition string
		var at int64
		if _, err := fmt.Sscan(lines.Text(), &event, &at, &partition); err == nil { // the other lines are "ready" and "ended"
			s.take(p, event, at, partition, strings.Fields(lines.Text())[3:])
		}
	}
}

// take records a line of a member's output.
func (s *shareGroup) take(p *shareMember, event string, at int64, partition string, offsets []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if event == "got" {
		record, deliveries := partition+"/"+offsets[0], offsets[1]
		s.delivered[record] = max(s.delivered[record], at)
		if deliveries != "1" {
			s.again++
		}
		return
	}
	for _, offset := range offsets {
		record := partition + "/" + offset
		delete(p.accepting, record)
		switch event {
		case "accepting":
			p.accepting[record] = true
		case "accepted":
			s.accepted[record] = min(cmp.Or(s.accepted[record], at), at)
		case "unknown":
			s.unknown[record] = true
		}
	}
}

// deliveredAfterAcceptance returns the records that came again after a confirmed acknowledgment. Two
// confirmations alone are no fault: as on Kafka, a member whose lock expired gets one if another
// member has accepted the record meanwhile.
func (s *shareGroup) deliveredAfterAcceptance() (records []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for record, at := range s.accepted {
		if s.delivered[record] > at {
			records = append(records, record)
		}
	}
	return records
}

func TestDeliveryAfterAcceptanceIsFound(t *testing.T) {
	s := newShareGroup(t, fixture.Target{})
	for _, output := range []string{
		"ready\ngot 10 0 1 1\ngot 10 0 2 1\naccepting 20 0 1 2\naccepted 30 0 1 2\n",
		"got 5 0 1 1\naccepted 9000 0 1\ngot 40 0 2 1\naccepted 9001 0 2\n", // it held offset 1 beyond its lock
	} {
		s.listen(&shareMember{accepting: map[string]bool{}, drained: make(chan struct{})}, strings.NewReader(output))
	}
	if got := s.deliveredAfterAcceptance(); !slices.Equal(got, []string{"0/2"}) {
		t.Errorf("found %v, want 0/2", got)
	}
}

// until waits until n records are accepted or have an unknown outcome.
func (s *shareGroup) until(n int) {
	s.t.Helper()
	testtool.Eventually(s.t, fixture.StepTimeout, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		done := len(s.accepted)
		for at := range s.unknown {
			if s.accepted[at] == 0 {
				done++
			}
		}
		if done < n {
			return fmt.Errorf("%d of %d records are accepted", done, n)
		}
		return nil
	})
}
