package migrate

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// holdKafkasLock takes an open file description lock, which conflicts with record locks even in one process.
func holdKafkasLock(t *testing.T, d disk) {
	f, err := os.Create(filepath.Join(d.source, lockFile))
	noError(t, err)
	t.Cleanup(func() { f.Close() })
	noError(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
}

func TestFinishAndRollbackRefuseBesideKafka(t *testing.T) {
	for i := range 2 {
		synctest.Test(t, func(t *testing.T) {
			h := hostIn(t, started)
			putFile(t, "cluster.id=c\n", h.disks[0].data(metaFile))
			holdKafkasLock(t, h.disks[i])
			expectRefusal(t, h, h.finishConfirmed, "Kafka is running")
			expectRefusal(t, h, h.Rollback, "Kafka is running")
			noError(t, h.setStartGuards()) // the commands now wait for Kafka to fail
			expectRefusal(t, h, h.finishConfirmed, "Kafka is running")
			expectRefusal(t, h, h.Rollback, "Kafka is running")
			expectStartGuards(t, h, true)
		})
	}
}

func TestAdoptionAndStartRefuseBesideKafka(t *testing.T) {
	h := hostIn(t, adopted)
	holdKafkasLock(t, h.disks[1])
	expectRefusal(t, h, h.Adopt, "Kafka is running")
	holdKafkasLock(t, h.disks[0])
	noError(t, h.enter(started))
	open := func(context.Context) (*Node, error) {
		return OpenNode([]string{h.disks[0].data(), h.disks[1].data()}, nil)
	}
	expectRefusal(t, h, open, "Kafka is running")
	expectStartGuards(t, h, false)
}

func TestFinishKeepsTheDirectoriesThatKafkaHasOpen(t *testing.T) {
	h := hostIn(t, rolledBack)
	d := h.disks[0]
	putFile(t, "", d.home, segment)
	holdKafkasLock(t, d)
	_, err := h.finishConfirmed(t.Context())
	noError(t, err)
	expectEqual(t, listDir(t, d.home), []string{segment})
	expectEqual(t, listDir(t, d.source, "a-0"), []string{segment})
}
