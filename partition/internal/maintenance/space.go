package maintenance

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Growth is the bytes by which records are larger in format v2 than in their topic's old message format. It does not
// count towards retention.bytes, so it lets a replica exceed the limit that operators choose to protect their disks.
// Before a leader grants more (newgrowth.go), it therefore asks the brokers of all replicas how much their disks can
// hold.

// marginDivisor gives the part of a disk that growth leaves free. It is for indexes, metadata, and the records
// and grants of one retention check interval.
const marginDivisor = 10

// diskUse sums up the replicas with a size limit on one file system. A sum of limits may overflow an integer.
type diskUse struct {
	total, usable int64
	limits        float64
	toCome        float64 // until each has reached its limit, its growth and one more segment; may be negative
}

// spare returns the space that is left for more growth. Limits that exceed the disk anyway do not protect it, so
// then only the present sizes count.
func (u *diskUse) spare() int64 {
	free := u.usable - u.total/marginDivisor
	if u.limits > float64(u.total) {
		return free
	}
	return free - int64(u.toCome)
}

// ReportSpace describes the local replicas whose growth takes space. It omits those on a disk whose space is unknown.
func (j *Jobs) ReportSpace() (report []peerwire.ReplicaSpace) {
	byDevice := map[uint64]*diskUse{}
	devices := map[*logdir.Dir]uint64{}
	for _, r := range j.replicas.All() {
		l, conf := r.Status().Log, r.Config()
		if l == nil || !isBoundedByLimit(r, conf) {
			continue
		}
		device, known := devices[r.Dir]
		if !known {
			var use *diskUse
			device, use = j.measureDisk(r.Dir)
			devices[r.Dir] = device
			if byDevice[device] == nil {
				byDevice[device] = use
			}
		}
		use := byDevice[device]
		if use == nil {
			continue
		}
		growth := r.Meta.Growth()
		counted := l.Size() - log.StoredGrowth(l, growth, l.LogStart())
		limit := float64(conf.RetentionBytes)
		use.limits += limit
		use.toCome += limit + float64(conf.Log.SegmentBytes-counted)
		if conf.RecordsGrowth {
			report = append(report, peerwire.ReplicaSpace{Key: r.Key(), Device: device, Growth: growth.From(l.LogStart())})
		}
	}
	for i := range report {
		report[i].Spare = byDevice[report[i].Device].spare()
	}
	return report
}

// isBoundedByLimit reports whether retention.bytes decides how much of its disk a replica takes.
func isBoundedByLimit(r *replica.Replica, conf *replica.TopicConfig) bool {
	isEvictedBySize := r.Meta.Offloads() && conf.LocalRetentionBytes >= 0
	return conf.RetentionBytes >= 0 && hasLimits(r, conf) && !isEvictedBySize
}

// unknownDevice stands for each disk that cannot be measured.
const unknownDevice = math.MaxUint64

// measureDisk returns the file system of a directory, or unknownDevice and nil.
func (j *Jobs) measureDisk(d *logdir.Dir) (device uint64, _ *diskUse) {
	if d.Hung() {
		return unknownDevice, nil
	}
	total, usable := d.Space()
	if usable < 0 {
		return unknownDevice, nil
	}
	info, err := j.env.FS.Stat(d.Path)
	if err != nil {
		j.env.Log.Warn("cannot determine the file system of a log directory", slog.String("directory", d.Path), slog.Any("error", err))
		return unknownDevice, nil
	}
	return info.ID.Device, &diskUse{total: total, usable: usable}
}

// brokerSpace is a broker's report, adjusted for the growth that has been granted or deleted since.
type brokerSpace struct {
	replicas map[state.TopicIDPartition]peerwire.ReplicaSpace
	spare    map[uint64]int64 // by device
}

// brokerSpaces has the last report of each broker. It stays in use while the broker does not respond, so that
// an outage neither deletes records nor lets them outgrow that broker's disk. It belongs to one goroutine.
type brokerSpaces map[id.BrokerID]brokerSpace

func newBrokerSpace(report []peerwire.ReplicaSpace) brokerSpace {
	s := brokerSpace{map[state.TopicIDPartition]peerwire.ReplicaSpace{}, map[uint64]int64{}}
	for _, r := range report {
		s.replicas[r.Key], s.spare[r.Device] = r, r.Spare
	}
	return s
}

// allowance returns the total growth that all replicas of a partition have space for, and the broker that limits it.
func (all brokerSpaces) allowance(key state.TopicIDPartition, brokers []id.BrokerID) (bytes int64, scarce id.BrokerID) {
	bytes, scarce = math.MaxInt64, id.NoBroker
	for _, b := range brokers {
		r, reported := all[b].replicas[key]
		if most := r.Growth + all[b].spare[r.Device]; reported && most < bytes {
			bytes, scarce = most, b
		}
	}
	return bytes, scarce
}

// take accounts for a partition's new total growth.
func (all brokerSpaces) take(key state.TopicIDPartition, brokers []id.BrokerID, growth int64) {
	for _, b := range brokers {
		if r, reported := all[b].replicas[key]; reported {
			all[b].spare[r.Device] -= growth - r.Growth
			r.Growth = growth
			all[b].replicas[key] = r
		}
	}
}

// refreshSpaces asks the brokers with replicas of some logs, all at once.
func (j *Jobs) refreshSpaces(ctx context.Context, spaces brokerSpaces, logs []growingLog) {
	brokers := map[id.BrokerID]bool{}
	for _, g := range logs {
		for _, b := range g.Replica.Meta.Row().Replicas {
			brokers[b] = true
		}
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for b := range brokers {
		asking.Go(func() {
			report, err := j.askSpace(ctx, b)
			if err != nil {
				j.env.Log.Debug("a broker has not reported its space for growth", slog.Int("broker", int(b)), slog.Any("error", err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			spaces[b] = newBrokerSpace(report)
		})
	}
	asking.Wait()
}

func (j *Jobs) askSpace(ctx context.Context, b id.BrokerID) ([]peerwire.ReplicaSpace, error) {
	if self, _ := j.env.Self(); b == self {
		return j.ReportSpace(), nil
	}
	if !j.env.IsLive(b) { // one that is starting has not opened all its replicas
		return nil, fmt.Errorf("broker %d is not live", b)
	}
	ctx, cancel := context.WithTimeout(ctx, env.PeerTimeout)
	defer cancel()
	response, err := j.env.Call(ctx, b, peerwire.MethodSpace, nil)
	if err != nil {
		return nil, err
	}
	report := make([]peerwire.ReplicaSpace, len(response)/binary.Size(peerwire.ReplicaSpace{}))
	_, err = binary.Decode(response, binary.BigEndian, report)
	return report, err
}
