package migrate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// Invariant: from a node's first request until a rollback, each adopted log directory has a
// switchover.StartGuard. It is set only while Kafka is locked out or dead, so a Kafka that runs behind it
// is about to fail. Until it does, it may hold its lock, recover its logs and rewrite its checkpoints.
// The stamp, which the adoption took of Kafka's files, lets this file undo what such a failed start does.

// failedStartWait is how long a command waits for such a Kafka to exit.
const failedStartWait = 2 * time.Minute

// hasStartGuard reports whether the first disk has the start guard.
func (s *Site) hasStartGuard() bool { return exists(switchover.StartGuard(s.disks[0].source)) }

// setStartGuards reports only a failure of the first disk, because one start guard stops Kafka and the node must
// run without another disk.
func (s *Site) setStartGuards() error {
	if s.ZooKeeperOnly {
		return nil
	}
	if !s.hasStartGuard() && s.record.Phase != finished { // Finish deletes the files that the stamp describes
		err := s.sealStamp()
		if err != nil {
			return err
		}
	}
	for i, d := range s.disks {
		if !d.exists { // added after the adoption; barnabas's own directories stop Kafka there
			continue
		}
		err := switchover.SetStartGuard(d.source)
		if err != nil && i == 0 {
			return err
		}
	}
	return nil
}

func (s *Site) removeStartGuards() error {
	var guards []string
	for _, d := range slices.Backward(s.disks) { // hasStartGuard looks at the first
		guards = append(guards, switchover.StartGuard(d.source))
	}
	return removeAll(guards)
}

// sealStamp stores what can no longer be told from a failed start once the start guard is set.
// That is whether Kafka has run since the adoption, and how it left each log directory.
func (s *Site) sealStamp() error {
	st, now, err := s.stamps()
	if err != nil { // a failed disk must not leave Kafka unguarded
		return nil
	}
	ran, _ := st.activity(now)
	if !ran && st.Shutdowns != nil { // the stamp is still accurate and complete
		return nil
	}
	st.RanUnguarded = ran
	st.Shutdowns = now.Shutdowns
	return writeJSON(s.file(stampFile), st)
}

// isFailingStart reports whether an error of takeKafka comes from a Kafka that has yet to reach the start guard.
func (s *Site) isFailingStart(err error) bool {
	return errors.Is(err, errKafkaRunning) && s.hasStartGuard()
}

// awaitKafkaLocks is lockKafka that outlasts a failing start.
func (s *Site) awaitKafkaLocks(ctx context.Context, held *locks) error {
	ctx, cancel := context.WithTimeout(ctx, failedStartWait)
	defer cancel()
	for _, dir := range s.logDirs() {
		err := held.takeKafka(dir)
		for s.isFailingStart(err) && ctx.Err() == nil {
			clock.Sleep(ctx, pollInterval)
			err = held.takeKafka(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const (
	logStartFile      = "log-start-offset-checkpoint"
	cleanShutdownFile = ".kafka_cleanshutdown"
)

// shutdownState is how Kafka left a log directory. Recent releases follow a failed start with their
// shutdown, which forgets the start offsets of the logs that were not loaded, and may mark them as clean.
type shutdownState struct {
	LogStarts string // the content of logStartFile
	Clean     bool
}

func (d disk) shutdownState() shutdownState {
	logStarts, _ := readBytes(filepath.Join(d.source, logStartFile)) // releases before 0.11 have none
	return shutdownState{LogStarts: string(logStarts), Clean: exists(filepath.Join(d.source, cleanShutdownFile))}
}

// undoFailedStarts restores each shutdownState, on which Verify and Discard rely.
func (s *Site) undoFailedStarts() (err error) {
	if !s.hasStartGuard() || s.record.Phase != started {
		return nil
	}
	var st stamp
	_ = readJSON(s.file(stampFile), &st) // then nothing is known
	for _, d := range s.disks {
		want, known := st.Shutdowns[filepath.Base(d.home)]
		if !known || !d.exists {
			continue
		}
		now := d.shutdownState()
		if now.Clean && !want.Clean { // Kafka would skip the recovery that its logs need
			err = errors.Join(err, removeAll([]string{filepath.Join(d.source, cleanShutdownFile)}))
		}
		if now.LogStarts != want.LogStarts && want.LogStarts != "" { // deleted records would reappear
			err = errors.Join(err, overwrite(filepath.Join(d.source, logStartFile), want.LogStarts))
		}
	}
	return err
}

// overwrite keeps the file's owner, and follows no link out of its directory.
func overwrite(file, text string) error {
	dir, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer dir.Close()
	f, err := dir.OpenFile(filepath.Base(file), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}
