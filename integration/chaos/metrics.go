package main

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var adminClient = http.Client{Timeout: 10 * time.Second}

// metrics maps a node's Prometheus series to their values. It is nil if the node does not respond.
type metrics map[string]float64

func (c *cluster) metrics(n *harness.Node) metrics {
	if c.kafka {
		return nil
	}
	resp, err := adminClient.Get("http://" + n.Admin + "/metrics")
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	m := metrics{}
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			m[name] = value
		}
	}
	return m
}

const raftTerm = "barnabas_raft_term"

// checkElectionRate requires fewer than one new Raft term per second.
func checkElectionRate(before, after metrics, between time.Duration) error {
	if terms := after[raftTerm] - before[raftTerm]; before[raftTerm] > 0 && terms >= between.Seconds() {
		return fmt.Errorf("Raft had %.0f terms in %v", terms, between.Round(time.Second))
	}
	return nil
}

// awaitIdle (C15) waits until all nodes are idle after the workload has stopped.
func (in *inspection) awaitIdle(topics kadm.TopicDetails) {
	partitions := 0
	topics.EachPartition(func(kadm.PartitionDetail) { partitions++ })
	for _, n := range in.running() {
		testtool.Eventually(in.t, harness.StartLimit, func() error {
			const between = 500 * time.Millisecond
			before := in.metrics(n)
			time.Sleep(between)
			if err := checkIdle(before, in.metrics(n), between, partitions); err != nil {
				return fmt.Errorf("node %d has no clients, and %w", n.ID, err)
			}
			return nil
		})
	}
}

// checkIdle requires low CPU use, and goroutine and file counts in proportion to the partitions.
func checkIdle(before, after metrics, between time.Duration, partitions int) error {
	const cpu = "process_cpu_seconds_total"
	goroutines, files, used := after["go_goroutines"], after["process_open_fds"], (after[cpu]-before[cpu])/between.Seconds()
	switch {
	case len(before) == 0 || len(after) == 0:
		return errors.New("exposes no metrics")
	case goroutines > float64(200+partitions):
		return fmt.Errorf("%.0f goroutines for %d partitions", goroutines, partitions)
	case files > float64(200+20*partitions):
		return fmt.Errorf("%.0f open files for %d partitions", files, partitions)
	case used > 0.25:
		return fmt.Errorf("uses %.0f %% of a CPU", 100*used)
	}
	return nil
}
