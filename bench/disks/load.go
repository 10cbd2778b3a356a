//go:build linux

package main

import (
	"fmt"
	"strings"
	"time"
)

const loadSyntax = "PARTITIONSxMB/s, then +small for a linger of 10 ms instead of 200 ms, or +reader for a consumer of old data"

const recordSize = 1024

// load is keyed records with acks=1, at a fixed rate.
type load struct {
	name       string
	partitions int32
	rate       int // records per second
	linger     time.Duration
	reader     bool
}

func parseLoad(text string) (load, error) {
	l, parts := load{name: text, linger: 200 * time.Millisecond}, strings.Split(text, "+")
	_, err := fmt.Sscanf(parts[0]+";", "%dx%d;", &l.partitions, &l.rate)
	valid := err == nil && l.partitions > 0 && l.rate > 0
	for _, option := range parts[1:] {
		switch option {
		case "small":
			l.linger = 10 * time.Millisecond
		case "reader":
			l.reader = true
		default:
			valid = false
		}
	}
	if l.rate *= 1000; !valid {
		return l, fmt.Errorf("cannot read the load %q: write %s", text, loadSyntax)
	}
	return l, nil
}

func (l load) topic() string { return fmt.Sprint("load", l.partitions) }
