package migrate

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/diskcheck"
)

// loadSample is the shortest time over which Kafka's write rate is measured.
const loadSample = 2 * time.Second

const slowDiskRemedy = "add disks or brokers, or set flush.on.ack=false. That does not sync records, like Kafka, " +
	"and so loses acknowledged ones if all in-sync replicas lose power"

// rehearseDisks predicts whether each disk keeps up. It only warns, because the prediction may be wrong.
func (h *Host) rehearseDisks(ctx context.Context, r *RehearsalReport) {
	for _, shared := range byDevice(h.disks) {
		p, err := h.predictDisk(ctx, shared)
		if err != nil {
			r.Findings.warn("correct that and rehearse again, to learn whether it keeps up",
				"could not measure the disk of %s: %v", shared[0].source, err)
			continue
		}
		r.Disks = append(r.Disks, p)
		if !p.KeepsUp {
			r.Findings.warn(slowDiskRemedy, "the disk of %s will not keep up with synced writes, and producers will slow down",
				strings.Join(p.Dirs, " and "))
		}
	}
}

// byDevice groups the log directories that share a file system.
func byDevice(disks []disk) (groups [][]disk) {
	positions := map[uint64]int{}
	for _, d := range disks {
		info, _ := vfs.OS().Stat(d.source) // Scan reports an error
		if i, found := positions[info.ID.Device]; found {
			groups[i] = append(groups[i], d)
		} else {
			positions[info.ID.Device] = len(groups)
			groups = append(groups, []disk{d})
		}
	}
	return groups
}

func (h *Host) predictDisk(ctx context.Context, shared []disk) (p diskcheck.Prediction, err error) {
	var sources []string
	for _, d := range shared {
		sources = append(sources, d.source)
	}
	if err := kafkalog.Reserve(kafkalog.WhileServing).Require(shared[0].home, diskcheck.ProbeBytes); err != nil {
		return p, err
	}
	began := time.Now()
	before, err := diskcheck.Scan(vfs.OS(), sources)
	if err != nil {
		return p, err
	}
	device, err := diskcheck.MeasureDevice(ctx, vfs.OS(), shared[0].work(rehearsalDir, "probe"))
	if err != nil {
		return p, err
	}
	clock.Sleep(ctx, loadSample-time.Since(began))
	after, err := diskcheck.Scan(vfs.OS(), sources)
	if err != nil {
		return p, err
	}
	_, free := platform.DiskUsage(shared[0].home)
	maySyncWrites := h.ConfigError != nil || h.Config.Log.FlushOnAck
	p = diskcheck.Predict(device, after.Since(before), free, maySyncWrites)
	p.Dirs = sources
	return p, nil
}

func describeDisk(p diskcheck.Prediction) string {
	verdict := "keeps up"
	if !p.KeepsUp {
		verdict = "does not keep up"
	}
	return fmt.Sprintf("the disk of %s %s: Kafka writes %s/s to %s, and the limit is about %s/s\n"+
		"  a synced write takes %.1f ms; "+
		"below the limit, expect about %.1f ms for acks=all and %.1f ms for an offset commit, plus the network\n",
		strings.Join(p.Dirs, " and "), verdict, FormatBytes(p.KafkaBytesPerSec),
		display.Count(p.ActivePartitions, "active partition"),
		FormatBytes(p.LimitBytesPerSec), p.SyncedWriteMs, p.AcksAllMs, p.CommitMs)
}
