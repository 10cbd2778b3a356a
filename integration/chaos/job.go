package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// job is a plan that has been fitted to a backend.
type job struct {
	plan.Plan
	file    []byte   // the complete plan, as the run saves it
	skipped []string // the parts that the backend lacks, and why
	choices []string // the faults from which a random plan was drawn
}

// faults returns the number of events that inject something.
func (j *job) faults() int { return len(j.Events) - j.Count(waitKind) }

// errUnsupported marks a fault or a scenario that the backend or the flags rule out.
var errUnsupported = errors.New("is not supported")

// simulatedRate is the number of records per second in a history of the simulator, whose load is light.
const simulatedRate = 20

// fit leaves out what the backend lacks, so that the same file runs everywhere.
func (b backend) fit(p plan.Plan) (*job, error) {
	file, err := p.YAML()
	j := &job{Plan: p, file: file}
	j.Events = nil
	for _, e := range p.Events {
		if e.When != "" {
			j.skipped = append(j.skipped, fmt.Sprintf("%v: triggers exist only in the simulator", e))
		} else if err := b.supports(e.Kind); err != nil {
			j.skipped = append(j.skipped, fmt.Sprintf("%v: %v", e, err))
		} else {
			j.Events = append(j.Events, e)
		}
	}
	c := &j.Config
	if c.Level > 0 {
		j.skipped = append(j.skipped, fmt.Sprintf("feature level %d: processes start at the highest level", c.Level))
	}
	if c.Drift || c.Device != "" && b.fileSystem == "" {
		j.skipped = append(j.skipped, "drift, and device without DISK: they exist only in the simulator")
	}
	if c.Dense || c.OnlyProbes || c.Plaintext || c.Imported {
		j.skipped = append(j.skipped, "dense, onlyProbes, plaintext and imported: they exist only in the simulator")
	}
	if (b.limitedByKafka() || b.fileSystem != "") && c.Dirs > 1 {
		c.Dirs, j.skipped = 1, append(j.skipped, "dirs: with KAFKA or DISK, a node has one log directory")
	}
	if b.limitedByKafka() && (c.Racks > 0 || c.Voters != 3) {
		c.Racks, c.Voters = 0, 3
		j.skipped = append(j.skipped, "racks and voters: they are not supported with Apache Kafka")
	}
	if b.compared && j.Strict {
		j.Strict, j.Limits = false, plan.Limits{}
		j.skipped = append(j.skipped, "strict: it would make the faults last longer on some systems")
	}
	// A history of the simulator has shapes in place of topics. Each becomes a topic that the run feeds.
	for i, s := range c.Shapes {
		j.Workload.NoMoves, j.Workload.Rate = true, cmp.Or(j.Workload.Rate, simulatedRate)
		j.Topics = append(j.Topics, plan.Topic{
			Name:       fmt.Sprint("probe", i+1, "-", s),
			Partitions: cmp.Or(c.Partitions, 3),
			Replicas:   s.Replicas,
			Rate:       simulatedRate,
			Settings: map[string]string{
				"min.insync.replicas":            fmt.Sprint(s.MinISR),
				"unclean.leader.election.enable": fmt.Sprint(c.Unclean),
			},
		})
	}
	return j, err
}
