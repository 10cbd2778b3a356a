package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A replica is repaired only while it cannot be elected. If min.insync.replicas equals the replication factor, that
// takes an operator. The simulator then runs the command that the node reports, and the cluster must recover and
// lose nothing.

// applyRemedy runs the repair command that a failed health check has named in its report, if there is one.
// awaitRecovery calls it after each failed attempt.
func (r *run) applyRemedy(report string) {
	r.overwriteReportedBlock(report)
	r.releaseCorruptFollower(report)
}

// reopenTime is the 10 s within which a replica is reopened (docs/guide/disks.md), with a margin.
const reopenTime = 15 * time.Second

// overwriteCommand matches the remedy that a node reports for an unreadable block.
var overwriteCommand = regexp.MustCompile(`run: dd if=/dev/zero of=(\S+) bs=(\d+) seek=(\d+) count=1 `)

// overwriteReportedBlock runs that command, as an operator would, if the replica cannot lose its eligibility.
func (r *run) overwriteReportedBlock(report string) {
	match := overwriteCommand.FindStringSubmatch(report)
	canSpareReplica := r.Config.Shapes[0].MinISR < r.Config.Shapes[0].Replicas
	if match == nil || canSpareReplica {
		return
	}
	var size, block int64
	_, err := fmt.Sscan(match[2]+" "+match[3], &size, &block)
	r.must(err)
	r.mu.Lock()
	n := r.cluster.Node(r.repairing)
	r.mu.Unlock()
	f, err := n.FS().OpenRW(match[1])
	r.must(err)
	_, err = f.WriteAt(make([]byte, size), block*size)
	r.must(errors.Join(err, f.Sync(), f.Close()))
	r.logf("block %d of %s is overwritten", block, match[1])
	r.count(neededReplica)
	r.sleep(reopenTime) // a second command could hit the repaired log
}

// lowerMinISRCommand matches the remedy that a corrupt follower reports while the ISR cannot spare it.
var lowerMinISRCommand = regexp.MustCompile(`run barnabas (config set topic (\S+) min\.insync\.replicas=\d+) until this report ends`)

// releaseCorruptFollower lowers min.insync.replicas for as long as the report asks, if no other replica could join the ISR.
func (r *run) releaseCorruptFollower(report string) {
	match := lowerMinISRCommand.FindStringSubmatch(report)
	if match == nil {
		return
	}
	command, topic := match[1], match[2]
	row := r.monitor.row(partitionID{topic, 0})
	minISR := r.monitor.view().MinISR(topic, row)
	if minISR < len(row.Replicas) {
		return
	}
	r.count(neededReplica)
	r.relaxDurability(topic, time.Now().Add(operationLimit))
	r.command("", strings.Fields(command)...)
	for began := time.Now(); r.reportsCorruption(topic) && r.sleep(time.Second); {
		if time.Since(began) > recoveryBound {
			r.violate("remedy", "%s is still corrupt %v after barnabas %s", topic, recoveryBound, command)
		}
	}
	r.command("", "config", "set", "topic", topic, fmt.Sprint("min.insync.replicas=", minISR))
	r.relaxDurability(topic, time.Now().Add(probeInterval)) // the leaders have yet to apply it
}

func (r *run) reportsCorruption(topic string) bool {
	corrupt := regexp.MustCompile(regexp.QuoteMeta(topic) + `-\d+: corrupt from offset`)
	return slices.ContainsFunc(r.memberNodes(), func(n *harness.Node) bool {
		err := health(r.ctx, n)
		return err != nil && corrupt.MatchString(err.Error())
	})
}

// relaxDurability expects one disk less for the records of a topic that are sent before a time.
func (r *run) relaxDurability(topic string, until time.Time) {
	for _, p := range r.probes {
		if p.topic == topic {
			p.mu.Lock()
			p.minISRLoweredUntil = until
			p.mu.Unlock()
		}
	}
}

// minISRAt returns the min.insync.replicas for a record that was sent at a time.
func (p *probe) minISRAt(sent time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sent.Before(p.minISRLoweredUntil) {
		return p.minISR - 1
	}
	return p.minISR
}
