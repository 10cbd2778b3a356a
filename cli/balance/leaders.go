package balance

// share identifies the partitions of one topic that have one preferred leader.
type share struct {
	topic  string
	broker int32
}

// spreadLeaders reorders replicas to balance the preferred leaders, both of each topic and in total.
// It copies nothing, so a broker can get only partitions of which it has a replica.
//
// moves has an entry for every partition, and To is its planned replica list with the preferred leader first.
// p.loads has the planned totals of each broker, and no entry for an offline one, which therefore neither
// gains nor loses a leadership.
func (p *planner) spreadLeaders(moves []Move) {
	led := map[share]int{}
	for _, m := range moves {
		led[share{m.Topic, m.To[0]}]++
	}
	leaders := make([]int, len(moves)) // indexes into To
	for changed := true; changed; {
		changed = false
		for i, m := range moves {
			for candidate, broker := range m.To {
				from, to := share{m.Topic, m.To[leaders[i]]}, share{m.Topic, broker}
				old, next := p.loads[from.broker], p.loads[to.broker]
				if old == nil || next == nil || !evensOut(led[from]-led[to], old.Leaders-next.Leaders) {
					continue
				}
				led[from]--
				led[to]++
				old.Leaders--
				next.Leaders++
				leaders[i], changed = candidate, true
			}
		}
	}
	for i, m := range moves {
		m.To[0], m.To[leaders[i]] = m.To[leaders[i]], m.To[0]
	}
}

// evensOut reports whether a broker should pass one leadership to another, given how many more
// partitions it leads of that topic and in total.
//
// It should if that lowers the sum of the squares of all those counts, or keeps that sum and lowers
// the topic's part of it. No sequence of such changes is endless. A topic has no absolute priority,
// because a new broker with replicas of only some topics would then lead too little.
func evensOut(topicGap, totalGap int) bool {
	topicGain, totalGain := topicGap-1, totalGap-1 // half the decrease of each sum of squares
	gain := topicGain + totalGain
	return gain > 0 || gain == 0 && topicGain > 0
}
