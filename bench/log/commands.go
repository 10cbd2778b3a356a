package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"time"
)

// This file has the workloads of the command line. They count runs, and the CPU time of the client
// instead of the nodes.

// command returns the command line of the side's client.
func (s *side) command(ctx context.Context, ofKcat, ofBarnabas []string) *exec.Cmd {
	program, args := s.binary, ofBarnabas
	if s.Name == kcat {
		program, args = kcat, ofKcat
	}
	return exec.CommandContext(ctx, program, append(args, "-b", s.Brokers[0], "-t", s.data.name)...)
}

// runCommands repeats a command for one round. It must print the given number of bytes.
func (b *bench) runCommands(printed int, command func() *exec.Cmd) (r result, runs int64, err error) {
	var cpu time.Duration
	start := time.Now()
	runs, err = b.loop(1, func(int) (int, error) {
		var stdout byteCounter
		var stderr bytes.Buffer
		cmd := command()
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		err := cmd.Run()
		if err != nil {
			return 0, fmt.Errorf("%v: %w: %s", cmd, err, &stderr)
		}
		cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		return 1, expect("bytes printed", int(stdout), printed)
	})
	return result{rate: float64(runs) / time.Since(start).Seconds(), cpu: float64(cpu) / float64(runs)}, runs, err
}

type byteCounter int

func (n *byteCounter) Write(p []byte) (int, error) {
	*n += byteCounter(len(p))
	return len(p), nil
}

// produceLines writes the workload's batch of lines in each run.
func produceLines(ctx context.Context, b *bench, s *side) (result, error) {
	var input []byte
	for _, value := range values(s.batch, s.size) {
		input = append(append(input, bytes.ReplaceAll(value, []byte("\n"), []byte(" "))...), '\n')
	}
	r, runs, err := b.runCommands(0, func() *exec.Cmd {
		cmd := s.command(ctx, []string{"-P"}, []string{"produce"})
		cmd.Stdin = bytes.NewReader(input)
		return cmd
	})
	if err != nil {
		return r, err
	}
	stored, err := s.count(ctx, s.data.name) // each round has a new topic
	if err != nil {
		return r, err
	}
	return r, expect("records stored", stored, runs*int64(s.batch))
}

// consumeLines prints the whole dataset in each run.
func consumeLines(ctx context.Context, b *bench, s *side) (result, error) {
	lines, err := s.count(ctx, s.data.name)
	if err != nil {
		return result{}, err
	}
	count := strconv.FormatInt(lines, 10)
	r, _, err := b.runCommands(int(lines)*(s.size+1), func() *exec.Cmd {
		return s.command(ctx, []string{"-C", "-q", "-o", "beginning", "-c", count}, []string{"consume", "--from-beginning", "-n", count})
	})
	return r, err
}
