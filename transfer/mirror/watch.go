package mirror

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// A producer that was idle during the promotion may write to the source later. Such late writes are only reported:
// appended here, they would follow newer records of their producer.

const (
	// watchInterval is the least time between two readings of the promoted topics' log ends, and so between two
	// entries in the metadata log.
	watchInterval = 5 * time.Second
	// lastWatchTimeout is how long the deletion of a mirror waits for a source that may be gone.
	lastWatchTimeout = 15 * time.Second
)

// beginWatch returns the watch of a topic that is promoted at the given log ends.
func beginWatch(t *state.Topic, ends source.Watermarks) *statepb.WatchedTopic {
	w := &statepb.WatchedTopic{Name: t.Name, SourceTopicId: t.SourceID[:]}
	for n := range t.Partitions {
		w.Accounted = append(w.Accounted, ends[id.TopicPartition{Topic: t.Name, Partition: n}])
	}
	return w
}

// readLateWrites returns those of the watched topics that have grown, with their new log ends.
func (r *round) readLateWrites(ctx context.Context, watched []*statepb.WatchedTopic) (grown []*statepb.WatchedTopic, err error) {
	watched = slices.DeleteFunc(slices.Clone(watched), func(w *statepb.WatchedTopic) bool { return r.remote.Topics[w.Name] == nil })
	ends, err := r.remote.AllEnds(ctx, watchedNames(watched))
	for _, w := range watched {
		original := r.remote.Topics[w.Name]
		now := &statepb.WatchedTopic{Name: w.Name, SourceTopicId: w.SourceTopicId, Accounted: w.Accounted}
		// A forgotten producer may have recreated a deleted topic. All of its records are late.
		hadID := !bytes.Equal(w.SourceTopicId, make([]byte, len(w.SourceTopicId)))
		if hadID && !bytes.Equal(w.SourceTopicId, original.ID[:]) {
			w, now.SourceTopicId, now.Accounted = nil, original.ID[:], nil
		}
		hasGrown := false
		for n := range original.Leaders {
			end := ends[id.TopicPartition{Topic: now.Name, Partition: int32(n)}]
			now.Ends = append(now.Ends, end)
			hasGrown = hasGrown || end > max(offsetOf(w.GetAccounted(), n), offsetOf(w.GetEnds(), n))
		}
		if hasGrown {
			grown = append(grown, now)
		}
	}
	return grown, err
}

// offsetOf returns 0 for a partition that was added later.
func offsetOf(offsets []int64, partition int) int64 {
	if partition < len(offsets) {
		return offsets[partition]
	}
	return 0
}

func watchedNames(watched []*statepb.WatchedTopic) (names []string) {
	for _, w := range watched {
		names = append(names, w.Name)
	}
	return names
}

// watch stores the late writes that have reached the source. It ends the watch of a topic that a failback has
// turned into a copy, on either side.
func (r *round) watch(ctx context.Context) error {
	update := &statepb.UpdateWatchedTopics{Mirror: r.mirror.Name}
	watched := r.mirror.Watched.GetTopics()
	grown, err := r.readLateWrites(ctx, watched)
	// A topic whose settings cannot be read counts as no copy, so that its late writes are reported.
	settings := r.remote.TopicSettings(ctx, watchedNames(watched), func(string, error) {})
	isCopy := func(w *statepb.WatchedTopic) bool {
		local, exists := r.View().Topic(w.Name)
		if exists && local.Mirror != "" {
			return true
		}
		return settings[w.Name] != nil && settings[w.Name].Mirrored
	}
	for _, w := range watched {
		if isCopy(w) {
			update.Remove = append(update.Remove, w.Name)
		}
	}
	update.Topics = slices.DeleteFunc(grown, isCopy)
	if len(update.Topics)+len(update.Remove) == 0 {
		return err
	}
	if err := r.commit(ctx, state.WatchCommand(update)); err != nil {
		return err
	}
	return err
}

// watchOver is watch with a round of its own.
func (c *Config) watchOver(ctx context.Context, l *link, m *state.Mirror) error {
	r, err := l.begin(ctx, c, m)
	if err != nil {
		return err
	}
	return r.watch(ctx)
}

// lateWrites lists the partitions that have any.
func lateWrites(watched []*statepb.WatchedTopic) (all []mirrorapi.LateWrites) {
	for _, w := range watched {
		for n, end := range w.Ends {
			if from := offsetOf(w.Accounted, n); end > from {
				all = append(all, mirrorapi.LateWrites{Topic: w.Name, Partition: int32(n), From: from, To: end})
			}
		}
	}
	return all
}

// LateRecords counts the offsets of a mirror's late writes, for every topic that it copies or watches.
func LateRecords(v *state.View, m *state.Mirror) map[string]int64 {
	counts := map[string]int64{}
	for _, t := range v.MirroredTopics(m.Name) {
		counts[t.Name] = 0
	}
	for _, w := range m.Watched.GetTopics() {
		counts[w.Name] = 0
	}
	for _, late := range lateWrites(m.Watched.GetTopics()) {
		counts[late.Topic] += late.To - late.From
	}
	return counts
}

// describeLateWrites returns a line that names them and the remedy, or none.
func describeLateWrites(mirror string, all []mirrorapi.LateWrites) []string {
	if len(all) == 0 {
		return nil
	}
	var places []string
	records := int64(0)
	for _, late := range all {
		places = append(places, fmt.Sprintf("%s-%d (offsets %d to %d)", late.Topic, late.Partition, late.From, late.To-1))
		records += late.To - late.From
	}
	return []string{fmt.Sprintf("%s: %s written at the source after the promotion, and missing here; move the producer, produce them here, and run %s",
		strings.Join(display.Shorten(places, 10), ", "), display.Count(int(records), "record"),
		shell.Barnabas("mirror alter", mirror).Flag("--forget-late-writes").Code())}
}

// forgetLateWrites dismisses those that have been reported. The watch continues.
func (s *Service) forgetLateWrites(ctx context.Context, m *state.Mirror, req mirrorapi.Request) error {
	update := &statepb.UpdateWatchedTopics{Mirror: m.Name}
	for _, w := range m.Watched.GetTopics() {
		update.Topics = append(update.Topics, &statepb.WatchedTopic{Name: w.Name, SourceTopicId: w.SourceTopicId, Accounted: w.Ends})
	}
	if len(update.Topics) == 0 {
		return nil
	}
	return s.apply(ctx, req, state.WatchCommand(update))
}

// checkNoLateWrites reads the source a last time before a mirror is deleted. It does not use the worker's link,
// which may hang on a source that is gone.
func (s *Service) checkNoLateWrites(ctx context.Context, m *state.Mirror) (warnings []string, err error) {
	if m.Watched == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastWatchTimeout)
	defer cancel()
	l := &link{}
	defer l.close()
	if err := s.watchOver(ctx, l, m); err != nil {
		warnings = []string{cannotWatch(err)}
	}
	if now, exists := s.View().Mirror(m.Name); exists {
		m = now
	}
	if late := describeLateWrites(m.Name, lateWrites(m.Watched.GetTopics())); len(late) > 0 {
		return nil, fmt.Errorf("%s; or delete the mirror with --forget-late-writes", late[0])
	}
	return warnings, nil
}

func cannotWatch(err error) string {
	return "promoted topics: later writes at the source may go unnoticed: " + err.Error()
}
