package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// history writes what the clients saw as JSON lines, and remembers the times that the report needs.
type history struct {
	mu      sync.Mutex
	file    *os.File // nil after close
	out     *bufio.Writer
	acks    int                       // with acks=all
	ackedAt map[check.Place]time.Time // the first acknowledgement of each offset
	live    []violation               // found while running; a verdict keeps only the first of each rule
}

// violation is a broken rule of the workload, with its time.
type violation struct {
	check.Fault
	at time.Time
}

// acksOneClient names the workload's producer with acks=1.
const acksOneClient = "acks=1"

func (h *history) open(name string) (err error) {
	h.file, err = os.Create(name)
	h.out, h.ackedAt = bufio.NewWriter(h.file), map[check.Place]time.Time{}
	return err
}

func (h *history) add(event string, detail any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.file == nil {
		return
	}
	now := time.Now()
	switch d := detail.(type) {
	case check.Fault:
		h.live = append(h.live, violation{d, now})
	case check.Record:
		if event == "ack" && d.Client != acksOneClient {
			h.acks++
		}
		if event == "ack" && h.ackedAt[d.Place()].IsZero() {
			h.ackedAt[d.Place()] = now
		}
	}
	_ = json.NewEncoder(h.out).Encode(struct { // close reports a write error
		Time   time.Time `json:"time"`
		Event  string    `json:"event"`
		Detail any       `json:"detail"`
	}{now, event, detail})
}

func (h *history) close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := errors.Join(h.out.Flush(), h.file.Close())
	h.file = nil
	return err
}

// placeInText finds the record that a fault of package check is about.
var placeInText = regexp.MustCompile(`([\w.-]+)-(\d+)(?:@| were .* first at offset )(\d+)`)

// violations returns the live violations and the final ones. A final one has the time at which its
// record was acknowledged, or else the present.
func (h *history) violations(final []check.Fault) []violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, isLive := slices.Clone(h.live), map[check.Fault]bool{}
	for _, v := range all {
		isLive[v.Fault] = true
	}
	for _, f := range final {
		var place check.Place
		if m := placeInText.FindStringSubmatch(f.What); m != nil {
			_, _ = fmt.Sscan(strings.Join(m[1:], " "), &place.Topic, &place.Partition, &place.Offset) // an invalid place has no time
		}
		if !isLive[f] {
			all = append(all, violation{f, cmp.Or(h.ackedAt[place], time.Now())})
		}
	}
	return all
}
