package partition

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

var threeDirs = []Dir{{Path: "data"}, {Path: "b/data"}, {Path: "c/data"}}

// dirOf returns the log directory of a replica, or "".
func (b *broker) dirOf(topic string, p int32) string {
	r := b.m.replicas.Find(id.TopicPartition{Topic: topic, Partition: p})
	if r == nil {
		return ""
	}
	return r.Dir.Path
}

func rotated(partitions int) (out [][]int32) {
	for p := range int32(partitions) {
		out = append(out, []int32{1 + p%3, 1 + (p+1)%3, 1 + (p+2)%3})
	}
	return out
}

// Replicas in a failed directory promptly give up leadership and leave the ISR, and new replicas
// avoid it. Other replicas are unaffected. The directory is used again once it recovers.
func TestOfflineDirectoryAffectsOnlyItsReplicas(t *testing.T) {
	const partitions = 9
	write := []vfs.OpKind{vfs.OpCreate, vfs.OpWriteAt, vfs.OpSync, vfs.OpTruncate, vfs.OpRename, vfs.OpRemove, vfs.OpMkdirAll, vfs.OpLock}
	for name, broken := range map[string]func(vfs.Op) error{
		"I/O errors": func(vfs.Op) error { return unix.EIO },
		"read-only": func(op vfs.Op) error {
			if slices.Contains(write, op.Kind) {
				return unix.EROFS
			}
			return nil
		},
		"unmounted": func(op vfs.Op) error { // open files still work, and so does mkdir at the mount point
			if op.Kind >= vfs.OpReadAt || op.Kind == vfs.OpMkdirAll {
				return nil
			}
			return vfs.ErrNotExist
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, Config{Dirs: threeDirs, SegmentBytes: 200})
				c.createTopic("t", 1, rotated(partitions)...)
				for p := range int32(partitions) {
					c.produceAnywhere("t", p)
				}
				b := c.brokers[1]
				lost, rows := map[int32]bool{}, map[int32]id.LeaderEpoch{}
				for p := range int32(partitions) {
					lost[p], rows[p] = b.dirOf("t", p) == "b/data", c.partitionState("t", p).LeaderEpoch
				}
				if n := b.m.dirs.All[1].AddReplicas(0); n != partitions/3 {
					t.Fatalf("%d of %d replicas are in one of three directories", n, partitions)
				}
				fault := func(op vfs.Op) error {
					if strings.HasPrefix(op.Name, "b/") {
						return broken(op)
					}
					return nil
				}
				b.fault.Store(&fault)
				for range 8 {
					for p := range int32(partitions) {
						if waited := c.produceAnywhere("t", p); waited > 2*time.Second {
							t.Errorf("a producer of partition %d waited %v", p, waited)
						}
					}
				}
				eventually(t, "the directory to be reported offline", func() bool { return b.m.Disks()[1].Lost != nil })
				for p := range int32(partitions) {
					if lost[p] {
						eventually(t, "the replica to leave", func() bool {
							row := c.partitionState("t", p)
							return row.Leader != 1 && !slices.Contains(row.ISR, 1)
						})
					} else if row := c.partitionState("t", p); len(row.ISR) != 3 || row.LeaderEpoch != rows[p] {
						t.Errorf("partition %d is not on the lost disk, and is %+v", p, row)
					}
				}
				for p := range int32(partitions) { // DeleteRecords does not wait for offline replicas
					must(t, c.leader("t", p).m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Partition: p, Offset: 2}}, time.Minute)[0].Err)
				}
				c.createTopic("u", 2, rotated(4)...)
				for p := range int32(4) {
					c.produceAnywhere("u", p)
					if dir := b.dirOf("u", p); dir == "b/data" {
						t.Errorf("a new replica is in the lost directory")
					}
				}
				b.fault.Store(nil)
				for p := range int32(partitions) {
					c.waitISR("t", p, 3)
				}
				if disk := b.m.Disks()[1]; disk.Lost != nil {
					t.Errorf("the recovered directory is still offline: %v", disk.Lost)
				}
			})
		})
	}
}

// Replicas in a directory that is missing at startup are not recreated elsewhere. They serve again
// after a restart with the directory.
func TestDirectoryMissingAtStart(t *testing.T) {
	for name, keeps := range map[string]bool{"in the ISR over the restart": true, "out of it": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const partitions = 6
				c := newCluster(t, 3, Config{Dirs: threeDirs})
				c.createTopic("t", 1, rotated(partitions)...)
				c.createTopic("alone", 2, []int32{1}, []int32{1}, []int32{1})
				for p := range int32(partitions) {
					c.produceAnywhere("t", p)
				}
				for p := range int32(3) {
					mustProduce(t, c.leader("alone", p), "alone", p, "v")
				}
				b := c.brokers[1]
				b.keepsISR = keeps
				dirs := map[int32]string{}
				for p := range int32(3) {
					dirs[p] = b.dirOf("alone", p)
				}
				restart := func(dirs []Dir) {
					b.stop()
					if !keeps {
						c.fence(1, true)
					}
					c.cfg.Dirs = dirs
					b.start()
				}
				restart([]Dir{threeDirs[0], {Path: "b/data", Lost: errors.New("nothing is mounted there")}, threeDirs[2]})
				for p := range int32(partitions) {
					c.produceAnywhere("t", p)
				}
				for p := range int32(3) {
					if dirs[p] == "b/data" {
						if res := b.produce("alone", p, -1, time.Second, batchOf(t, "w")); res.Err == nil {
							t.Error("an offline replica accepted a write")
						}
						continue
					}
					mustProduce(t, c.leader("alone", p), "alone", p, "w")
				}
				restart(threeDirs)
				for p := range int32(partitions) {
					c.waitISR("t", p, 3)
				}
				for p := range int32(3) {
					want := 2
					if dirs[p] == "b/data" {
						want = 1
					}
					if got, err := c.leader("alone", p).read("alone", p, 0); err != nil || len(got) != want || b.dirOf("alone", p) != dirs[p] {
						t.Errorf("partition %d in %s, before in %s: %v %v", p, b.dirOf("alone", p), dirs[p], got, err)
					}
				}
			})
		})
	}
}

// After a disk is replaced, its replicas are recreated in the least used directory. If the old disk
// returns too, the longer copy of each replica is kept.
func TestReplacedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 6
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		c.createTopic("t", 1, rotated(partitions)...)
		for p := range int32(partitions) {
			c.produceAnywhere("t", p)
		}
		b := c.brokers[1]
		restart := func(dirs ...Dir) {
			b.stop()
			c.cfg.Dirs = dirs
			b.start()
			for p := range int32(partitions) {
				c.produceAnywhere("t", p)
				c.waitISR("t", p, 3)
			}
		}
		restart(threeDirs[0], Dir{Path: "new/data"}, threeDirs[2])
		for p := range int32(partitions) {
			if dir := b.dirOf("t", p); dir == "b/data" {
				t.Errorf("partition %d is in a directory that is not configured", p)
			}
		}
		if n := b.m.dirs.All[1].AddReplicas(0); n != 2 {
			t.Errorf("%d replicas are on the new disk", n)
		}
		restart(threeDirs[0], threeDirs[1], Dir{Path: "new/data"}, threeDirs[2])
		for p := range int32(partitions) {
			if dir := b.dirOf("t", p); dir == "b/data" {
				t.Errorf("partition %d is served from its old copy", p)
			}
			c.elect("t", p, 1)
			if got, err := c.leader("t", p).read("t", p, 0); err != nil || len(got) != 3 {
				t.Errorf("partition %d: %v %v", p, got, err)
			}
		}
		if n := len(b.m.Unknown()); n != 2 {
			t.Errorf("%d old copies are set aside: %v", n, b.m.Unknown())
		}
	})
}

// A full disk affects only its own replicas.
func TestFullDiskOfSeveral(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 9
		c := newCluster(t, 3, Config{Dirs: threeDirs})
		c.createTopic("t", 1, rotated(partitions)...)
		for p := range int32(partitions) {
			c.produceAnywhere("t", p)
		}
		b := c.brokers[1]
		fault := func(op vfs.Op) error {
			if strings.HasPrefix(op.Name, "b/") && (op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpCreate) {
				return unix.ENOSPC
			}
			return nil
		}
		b.fault.Store(&fault)
		for range 5 {
			for p := range int32(partitions) {
				c.produceAnywhere("t", p)
			}
		}
		for p := range int32(partitions) {
			if b.dirOf("t", p) == "b/data" {
				eventually(t, "the replica to leave", func() bool { row := c.partitionState("t", p); return row.Leader != 1 && !slices.Contains(row.ISR, 1) })
			} else if row := c.partitionState("t", p); len(row.ISR) != 3 || row.Leader != row.Replicas[0] {
				t.Errorf("partition %d is not on the full disk, but changed: %+v", p, row)
			}
		}
		if disks := b.m.Disks(); disks[0].Full != nil || disks[1].Full == nil || disks[1].Lost != nil || disks[2].Full != nil {
			t.Errorf("%+v", disks)
		}
	})
}
