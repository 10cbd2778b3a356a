package journal

import "time"

const (
	// quietRounds is how often measureQuietly writes a file's headers. The first writes may still queue
	// behind syncs that had begun.
	quietRounds = 4
	// maxQuiet bounds how long measureQuietly delays the syncs of segments.
	maxQuiet = 200 * time.Millisecond
)

// measureQuietly repeats the measurement of a new journal on its empty file, while no sync of a segment
// begins. Behind the syncs of large appends any disk seems to seek. Those appends would then be
// journaled, and their commits are too long to correct the estimate.
func (j *Journal) measureQuietly(empty *file) (err error) {
	if !j.latencyIsDoubtful() {
		return nil
	}
	j.setQuiet(true)
	defer j.setQuiet(false)
	limit := time.AfterFunc(maxQuiet, func() { j.setQuiet(false) })
	defer limit.Stop()
	began := time.Now()
	for i := 0; i < quietRounds && err == nil && j.latencyIsDoubtful() && time.Since(began) < maxQuiet; i++ {
		err = empty.recycle(empty.generation, j.observe)
	}
	return err
}

func (j *Journal) latencyIsDoubtful() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.hadLargeAppend && j.device.seeks()
}

func (j *Journal) setQuiet(quiet bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.quiet = quiet
	j.flushEnded.Broadcast()
}

func (j *Journal) awaitMeasurementLocked() {
	for j.quiet {
		j.flushEnded.Wait()
	}
}
