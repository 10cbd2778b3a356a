package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
)

// produceSummary is what `barnabas produce -o json` prints.
type produceSummary struct {
	Acked               int64
	Seconds             float64
	LongestStallSeconds float64
}

// produce runs `barnabas produce` and records its acks in the ledger.
func (d *demo) produce(ctx context.Context, in *input) (s produceSummary, err error) {
	cmd := exec.Command(d.bin, "produce",
		"-b", d.brokers,
		"--topic", topic,
		"--key", "number",
		"--keep-cr",
		"--max-message-bytes", "2097152",
		"--acks-file", "/dev/fd/3",
		"-o", "json",
	)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return s, err
	}
	acksR, acksW, err := os.Pipe()
	if err != nil {
		return s, err
	}
	defer acksR.Close()
	var summary bytes.Buffer
	cmd.Stdout, cmd.ExtraFiles = &summary, []*os.File{acksW}
	p, err := d.start("produce", cmd)
	acksW.Close() // the child has its own descriptor
	if err != nil {
		return s, err
	}
	defer context.AfterFunc(ctx, func() { _ = p.Signal(syscall.SIGTERM) })() // fails only if it has exited
	fed := make(chan error, 1)
	go func() {
		defer stdin.Close()
		fed <- in.feed(ctx, d.limit, stdin, d.ledger)
	}()
	_, ackErr := io.Copy(&lineWriter{handle: d.recordAck}, acksR)
	exitErr, feedErr := p.WaitFor(stopLimit), <-fed
	if err := errors.Join(exitErr, feedErr, ackErr); err != nil {
		return s, fmt.Errorf("produce: %w\n%s", err, tail(p))
	}
	err = json.Unmarshal(summary.Bytes(), &s)
	return s, err
}

// recordAck enters a line of the producer's acks in the ledger.
func (d *demo) recordAck(line []byte) {
	if partition, offset, key, ok := parseAck(line); ok {
		d.ledger.ack(partition, offset, key)
	} else {
		d.addFault(fmt.Errorf("malformed ack: %q", line))
	}
}
