package replica

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// canLead makes exactly these brokers report that their replicas could lead.
func (x *fixture) canLead(brokers ...id.BrokerID) {
	x.env.Call = func(_ context.Context, to id.BrokerID, _ string, _ []byte) ([]byte, error) {
		if slices.Contains(brokers, to) {
			return []byte{1}, nil
		}
		return []byte{0}, nil
	}
}

func TestSuccessorOfAResigningLeader(t *testing.T) {
	var heir id.BrokerID
	setup := func(t *testing.T) *fixture {
		heir = id.NoBroker
		x := newLeaderWithRecords(t)
		x.canLead(2, 3)
		return x
	}
	observe := func(x *fixture) string {
		to, isr := x.proposer.successor(x.t.Context(), x.Row(), 1, heir)
		return fmt.Sprint(to, " ", isr)
	}
	fail := func(x *fixture) { x.Faults.fail("write", errDisk) }
	reopen := func(x *fixture) {
		fail(x)
		x.clock.boot += x.env.RetryFailed
		x.reopenIfDue(x.Config(), false)
	}
	alone := func(x *fixture, eligible ...id.BrokerID) {
		x.update(func(p *state.Partition) {
			p.ISR = []id.BrokerID{1}
			p.Eligible = eligible
		})
	}
	allowUnclean := func(x *fixture) { x.configure(func(conf *TopicConfig) { conf.Unclean = true }) }
	decline := func(x *fixture, isr ...id.BrokerID) {
		x.update(ledBy(3, 6, 1, 2, 3))
		x.lead.decline(declinedElection{7, 3})
		x.update(ledBy(1, 7, isr...))
	}
	runScenariosFrom(t, setup, observe, []scenario[string]{
		{"a failed log stays in the ISR", fail, "2 []"},
		{"unless it acknowledged unsynced records", func(x *fixture) {
			x.env.UnsyncedAcks = true
			fail(x)
		}, "2 [2 3]"},
		{"a corrupt log leaves the ISR", func(x *fixture) { x.integrity.found(1) }, "2 [2 3]"},
		{"so does one that yields to a longer log", func(*fixture) { heir = 3 }, "3 [2 3]"},
		{"an heir from outside replaces the ISR", func(x *fixture) {
			alone(x)
			heir = 3
		}, "3 [3]"},
		{"a corrupt leader does not yield to an eligible replica", func(x *fixture) {
			alone(x, 3)
			x.integrity.found(1)
		}, "-1 []"},
		{"a failed one does", func(x *fixture) {
			alone(x, 3)
			fail(x)
		}, "3 []"},
		{"but not while a member may be able to lead", func(x *fixture) {
			x.update(func(p *state.Partition) {
				p.ISR = []id.BrokerID{1, 2}
				p.Eligible = []id.BrokerID{3}
			})
			x.fenceBroker(2, false)
			fail(x)
		}, "-1 []"},
		{"nobody else is elected", func(x *fixture) {
			alone(x)
			fail(x)
		}, "-1 []"},
		{"unless unclean elections are allowed", func(x *fixture) {
			alone(x)
			allowUnclean(x)
			fail(x)
		}, "2 [2]"},
		{"and this log has failed", func(x *fixture) {
			alone(x)
			allowUnclean(x)
			x.set.StopServing()
		}, "-1 []"},
		{"a reopened log leads again", reopen, "1 []"},
		{"not if it is corrupt", func(x *fixture) {
			reopen(x)
			x.integrity.found(1)
		}, "2 [2 3]"},
		{"except when no member can lead", func(x *fixture) {
			alone(x, 3)
			reopen(x)
			x.integrity.found(1)
		}, "1 []"},
		{"not if it has a later epoch than the metadata", func(x *fixture) {
			reopen(x)
			x.write(9, 5)
		}, "2 []"},
		{"a declined partition returns to its predecessor", func(x *fixture) { decline(x, 1, 3) }, "3 [3]"},
		{"and this replica leaves the ISR", func(x *fixture) { decline(x, 1, 2, 3) }, "3 [2 3]"},
		{"not if that has left the ISR", func(x *fixture) { decline(x, 1, 2) }, "1 []"},
		{"not if that cannot lead", func(x *fixture) {
			decline(x, 1, 2, 3)
			x.canLead(2)
		}, "1 []"},
	})
}

// The next leader skips the wait for the lease of one that has stopped.
func TestLeaderHasStoppedOnlyInAnEpochThatItCannotLead(t *testing.T) {
	runScenarios(t, func(x *fixture) bool { return x.lead.stoppedAt(1) }, []scenario[bool]{
		{"it may yet begin the epoch", nothing, false},
		{"it leads", func(x *fixture) { x.leadIn(1) }, false},
		{"it has failed since", func(x *fixture) {
			x.leadIn(1)
			x.Faults.fail("write", errDisk)
		}, true},
	})
}

func TestResignationIsRepeatedUntilItIsAccepted(t *testing.T) {
	for code, want := range map[statepb.Code]bool{statepb.Code_OK: false, statepb.Code_STALE: true} {
		x := newLeaderWithRecords(t)
		x.canLead(2)
		x.integrity.found(1)
		x.answerProposals(&statepb.Result{Parts: []*statepb.Result{{Code: code}}}, nil)
		again := x.proposer.resignOnce(t.Context(), 5, id.NoBroker)
		if again != want || !x.lead.tenure.resigning {
			t.Errorf("%v: again = %v, resigning = %v; want %v and true", code, again, x.lead.tenure.resigning, want)
		}
	}
}

func TestConditionOfASuccessor(t *testing.T) {
	var asked id.BrokerID
	setup := func(t *testing.T) *fixture {
		asked = 2
		x := newFixture(t)
		x.canLead(2, 9)
		return x
	}
	observe := func(x *fixture) stepaside.Condition { return x.elector.condition(x.t.Context(), asked, x.Key()) }
	runScenariosFrom(t, setup, observe, []scenario[stepaside.Condition]{
		{"it can lead", nothing, stepaside.Working},
		{"it cannot", func(x *fixture) { x.canLead() }, stepaside.Impaired},
		{"it has never registered", func(*fixture) { asked = 9 }, stepaside.Unknown},
		{"it is fenced", func(x *fixture) { x.fenceBroker(2, false) }, stepaside.Unknown},
		{"its directory is offline", func(x *fixture) {
			x.apply(&statepb.Command_AssignReplicasToDirs{AssignReplicasToDirs: &statepb.AssignReplicasToDirs{
				Broker: 2, BrokerEpoch: uint64(x.env.BrokerEpoch(2)),
				Dirs: []*statepb.LogDir{{Path: []byte("a"), Lost: true}, {Path: []byte("b")}},
			}})
		}, stepaside.Impaired},
		{"it does not respond", func(x *fixture) {
			x.env.Call = func(context.Context, id.BrokerID, string, []byte) ([]byte, error) { return nil, errPeer }
		}, stepaside.Unknown},
	})
}

func TestStoppingLeaderHandsOverOnlyToAMemberWithAllAcknowledgedRecords(t *testing.T) {
	observe := func(x *fixture) string {
		_, successors := x.lead.writableSuccessors()
		return fmt.Sprint(successors)
	}
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		x.must(x.produceOne(1))
		x.fetchedBy(3, x.positionAt(1))
		return x
	}
	runScenariosFrom(t, setup, observe, []scenario[string]{
		{"after a disk fault", nothing, "[3 2]"},
		{"in a shutdown", func(x *fixture) { x.set.BeginShutdown() }, "[3]"},
		{"it has chosen a successor already", func(x *fixture) { x.lead.successorChosen(1, 2) }, "[]"},
		{"it is deposed", func(x *fixture) { x.changeRow(ledBy(2, 2, 1, 2, 3)) }, "[]"},
	})
}

func TestShutdownNoticeEndsWithTheBrokerEpoch(t *testing.T) {
	x := newLeader(t)
	stopping := x.fetchFrom(2).From
	x.set.PeerStopping(2, stopping.Epoch)
	x.register(2, "second")
	if before, after := x.isStopping(stopping), x.isStopping(x.fetchFrom(2).From); !before || after {
		t.Errorf("stopping = %v before the restart and %v after it", before, after)
	}
}

func TestTransfersBeyondOneCommandAreRepeated(t *testing.T) {
	x := newFixture(t)
	many := id.TopicID{2}
	x.createTopic("many", many, maxElections+1)
	for p := range int32(maxElections + 1) {
		r := x.openPartition("many", many, p)
		r.Update(x.state.View(), r.Row(), r.Config(), false)
		x.must(r.RecordFetch(new(Subscription), x.fetchFrom(2), &replication.Position{LastEpoch: -1}, x.clock.boot))
	}
	x.canLead(2)
	all := func(*Replica) bool { return true }
	transferred, again := x.set.TransferLeadership(t.Context(), stepaside.FailedDisk, all)
	if transferred != maxElections || !again {
		t.Errorf("got %d transfers and again = %v, want %d and true", transferred, again, maxElections)
	}
}

func TestLeaderResignsWhenItsLogBecomesUnfit(t *testing.T) {
	observe := func(x *fixture) (elections int) {
		x.env.Wait()
		return len(x.proposed)
	}
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.canLead(2)
		x.answerProposals(&statepb.Result{Parts: []*statepb.Result{{}}}, nil)
		return x
	}
	runScenariosFrom(t, setup, observe, []scenario[int]{
		{"its log fails", func(x *fixture) {
			x.leadIn(6)
			x.startBackground()
			x.Faults.fail("write", errDisk)
		}, 1},
		{"it finds corruption", func(x *fixture) {
			x.leadIn(6)
			x.startBackground()
			x.findCorruptionAt(1)
		}, 1},
		{"it was elected with corruption", func(x *fixture) {
			x.integrity.found(1)
			x.startBackground()
			x.update(ledBy(1, 6, 1, 2, 3))
		}, 1},
	})
}

func TestResignationEndsWithItsReason(t *testing.T) {
	var heir id.BrokerID
	setup := func(t *testing.T) *fixture {
		heir = id.NoBroker
		x := newLeader(t)
		x.integrity.found(0)
		return x
	}
	repaired := func(x *fixture) { x.integrity.clearCorruption() }
	needed := func(x *fixture) bool { return x.lead.reviewResignation(x.Row(), 1, heir) }
	runScenariosFrom(t, setup, needed, []scenario[bool]{
		{"the log is corrupt", nothing, true},
		{"it is repaired", repaired, false},
		{"it has failed", func(x *fixture) {
			repaired(x)
			x.Faults.fail("write", errDisk)
		}, true},
		{"a later epoch has begun", func(x *fixture) { x.changeRow(ledBy(1, 2, 1, 2, 3)) }, false},
		{"the replica is closed", func(x *fixture) { x.set.StopServing() }, false},
		{"an heir has a longer log", func(x *fixture) {
			repaired(x)
			heir = 2
		}, true},
		{"that heir has died", func(x *fixture) {
			heir = 2
			x.fenceBroker(2, false)
		}, false},
	})
}

func TestShutdownWaitsForFollowersThatLackAcknowledgedRecords(t *testing.T) {
	x := newLeader(t)
	x.must(x.produceOne(1))
	x.fetchedBy(3, x.positionAt(1))
	behind := x.set.FollowersBehind()
	waits2 := x.set.PeerStopping(2, x.env.BrokerEpoch(2))
	waits3 := x.set.PeerStopping(3, x.env.BrokerEpoch(3))
	if !slices.Equal(behind, []id.BrokerID{2}) || !waits2 || waits3 {
		t.Errorf("%v are behind; broker 2 must wait: %v, and broker 3: %v", behind, waits2, waits3)
	}
}

func TestResignationProposesOnlyASafeElection(t *testing.T) {
	type result struct {
		leader                   int32 // 0: nothing is proposed
		unclean, resigned, again bool
	}
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.canLead(1, 2, 3)
		x.answerProposals(&statepb.Result{Parts: []*statepb.Result{{}}}, nil)
		return x
	}
	observe := func(x *fixture) (r result) {
		r.again = x.proposer.resignOnce(x.t.Context(), 5, id.NoBroker)
		for _, c := range x.proposed {
			e := c.GetElectLeaders().Elections[0]
			r = result{e.Leader, e.Unclean, e.Resigned, r.again}
		}
		return r
	}
	failAlone := func(change func(*state.Partition)) func(*fixture) {
		return func(x *fixture) {
			x.Faults.fail("write", errDisk)
			x.changeRow(ledBy(1, 5, 1))
			x.changeRow(change)
		}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"the log is sound", nothing, result{}},
		{"a corrupt leader may resume", func(x *fixture) { x.integrity.found(1) }, result{leader: 2}},
		{"a failed one has stopped", func(x *fixture) { x.Faults.fail("write", errDisk) }, result{leader: 2, resigned: true}},
		{"nobody else is electable", failAlone(func(*state.Partition) {}), result{again: true}},
		{"its own election was unclean", failAlone(func(p *state.Partition) {
			p.Unclean = true
		}), result{2, true, true, false}},
		{"an eligible replica comes first all the same", failAlone(func(p *state.Partition) {
			p.Unclean = true
			p.Eligible = []id.BrokerID{3}
		}), result{leader: 3, resigned: true}},
		{"the partition has no leader by now", failAlone(func(p *state.Partition) {
			p.Leader = id.NoBroker
		}), result{}},
	})
}

func TestShutdownWaitsForASuccessorThatHasNotTakenOver(t *testing.T) {
	observe := func(x *fixture) bool { return x.set.PeerStopping(2, x.env.BrokerEpoch(2)) }
	runScenariosFrom(t, newFollower, observe, []scenario[bool]{
		{"this replica only follows", nothing, false},
		{"it is elected", func(x *fixture) { x.changeRow(ledBy(1, 6, 1, 2, 3)) }, true},
		{"it leads", func(x *fixture) { x.leadIn(6) }, false},
	})
}
