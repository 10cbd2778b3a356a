package lag

import "time"

// A producer sends records without keys to one partition at a time, and can stay there for the whole measurement.
// In the long run it spreads them evenly. Uneven writes therefore count only as far as the logs confirm them.
//
// A track is one partition during the measurement, and its points are its states in the samples.

const (
	// longestStickiness is how long a Scala producer stays with a partition, by default.
	longestStickiness = 10 * time.Minute
	// minHistoryBytes is 16 times what a Java producer writes to a partition before it moves on, by default.
	minHistoryBytes = 16 * 16 << 10
)

// topicLoad has the sums over the measured partitions of a topic.
type topicLoad struct {
	partitions  int
	written     float64               // records per second
	retained    int64                 // offsets
	recordBytes int                   // 0: not known
	writtenAt   map[time.Duration]int // the number of partitions that grew before each sample
}

// measureLoads sets the topic of each track.
func measureLoads(tracks []*track) {
	topics := map[string]*topicLoad{}
	for _, t := range tracks {
		name := t.last().Topic
		if topics[name] == nil {
			topics[name] = &topicLoad{writtenAt: map[time.Duration]int{}}
		}
		t.topic = topics[name]
		t.topic.add(t)
	}
}

func (l *topicLoad) add(t *track) {
	l.partitions++
	l.written += t.writeRate()
	l.retained += t.retained()
	for i, p := range t.points {
		if in := p.Log.Inspection; in != nil {
			l.recordBytes = max(l.recordBytes, in.RecordBytes)
		}
		if i > 0 && p.Log.End > t.points[i-1].Log.End {
			l.writtenAt[p.at]++
		}
	}
}

// showsDistribution reports whether the sizes of the logs say how records are distributed. Those of a nearly empty
// topic do not, if it is written one partition at a time.
func (l *topicLoad) showsDistribution() bool {
	concurrent := 0
	for _, partitions := range l.writtenAt {
		if partitions > 1 {
			concurrent++
		}
	}
	isWrittenConcurrently := 2*concurrent > len(l.writtenAt)
	isLarge := float64(l.retained)*float64(l.recordBytes) >= minHistoryBytes
	return l.retained > 0 && (isLarge || isWrittenConcurrently)
}

// isMost reports whether a rate is most of the topic's. One of two partitions needs three quarters.
func (l *topicLoad) isMost(rate float64) bool {
	return rate > l.written*max(0.5, 1.5/float64(l.partitions))
}

func (t *track) retained() int64 { return int64(t.last().Log.End - t.last().Log.Start) }

// usualWriteRate returns the measured rate, moved toward an even share unless the log confirms it.
func (t *track) usualWriteRate() float64 {
	measured, even := t.writeRate(), t.topic.written/float64(t.topic.partitions)
	isSustained := t.age() > longestStickiness && float64(t.lag())/t.age().Seconds() >= margin*measured
	switch {
	case measured > even && isSustained:
		return measured
	case !t.topic.showsDistribution():
		return even
	}
	// The partition's share of the retained offsets gives the rate, but only between the measured and the
	// even one.
	bySize := t.topic.written * float64(t.retained()) / float64(t.topic.retained)
	return min(max(bySize, min(measured, even)), max(measured, even))
}
