package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// compareIn elects the replica with a log that may lack the records below lostBelow.
func (x *fixture) compareIn(epoch id.LeaderEpoch, lostBelow id.Offset) {
	x.integrity.opened(lostBelow)
	x.update(ledBy(1, epoch, 1, 2, 3))
}

// reportDamaged records a fetch of a follower that has lost records too.
func (x *fixture) reportDamaged(b id.BrokerID, end id.Offset) {
	pos := x.positionAt(end)
	pos.Leave = true
	x.fetchedBy(b, pos)
}

func (x *fixture) electUncleanly() {
	x.changeRow(func(p *state.Partition) { p.Unclean = true })
	x.update(ledBy(1, 1, 1))
}

func TestComparisonEndsOnlyAfterItsPrerequisites(t *testing.T) {
	type result struct {
		serves bool
		asked  string
	}
	allDamaged := func(x *fixture) {
		x.compareIn(1, 9)
		x.reportDamaged(2, 0)
		x.reportDamaged(3, 0)
	}
	finish := func(x *fixture, step *prerequisite, succeeded bool) {
		step.finish(succeeded)
		x.lead.compare()
	}
	uncleanAndAlone := func(x *fixture) {
		x.fenceBroker(2, false)
		x.fenceBroker(3, false)
		x.electUncleanly()
	}
	observe := func(x *fixture) result {
		prerequisites := slices.DeleteFunc(x.asked, func(s string) bool { return strings.HasPrefix(s, "propose") })
		return result{x.lead.leads(-1) == nil, strings.Join(prerequisites, ", ")}
	}
	runScenarios(t, observe, []scenario[result]{
		{"a loss is recorded first", allDamaged, result{false, "record loss to 8"}},
		{"a failed attempt is repeated", func(x *fixture) {
			allDamaged(x)
			finish(x, &x.lead.tenure.compare.recordLoss, false)
		}, result{false, "record loss to 8, record loss to 8"}},
		{"offsets are lowered next", func(x *fixture) {
			allDamaged(x)
			finish(x, &x.lead.tenure.compare.recordLoss, true)
		}, result{false, "record loss to 8, lower offsets to 0"}},
		{"then the leader serves", func(x *fixture) {
			allDamaged(x)
			finish(x, &x.lead.tenure.compare.recordLoss, true)
			finish(x, &x.lead.tenure.compare.lowerOffsets, true)
		}, result{true, "record loss to 8, lower offsets to 0"}},
		{"a mirror fetches lost records again", func(x *fixture) {
			x.mirror()
			allDamaged(x)
		}, result{true, ""}},
		{"an unclean leader lowers offsets", uncleanAndAlone, result{false, "lower offsets to 0"}},
		{"but not those of a mirror", func(x *fixture) {
			x.mirror()
			uncleanAndAlone(x)
		}, result{true, ""}},
		{"an unclean leader waits for live replicas", (*fixture).electUncleanly, result{false, ""}},
		{"until the timeout", func(x *fixture) {
			x.electUncleanly()
			x.clock.boot += testLagMax + 1
			x.lead.compare()
		}, result{false, "lower offsets to 0"}},
		{"and no longer once they have reported", func(x *fixture) {
			x.electUncleanly()
			x.fetchedBy(2, x.positionAt(0))
			x.fetchedBy(3, x.positionAt(0))
		}, result{false, "lower offsets to 0"}},
	})
}

func TestDeathOfAnHeirResumesOnlyItsOwnComparison(t *testing.T) {
	yieldIn := func(x *fixture, epoch id.LeaderEpoch) {
		x.compareIn(epoch, 0)
		x.fetchedBy(2, &replication.Position{Epoch: epoch, Offset: 5})
	}
	observe := func(x *fixture) (resigning bool) {
		x.lead.compareWithout(1, 2)
		return x.lead.tenure.resigning
	}
	runScenarios(t, observe, []scenario[bool]{
		{"the same comparison", func(x *fixture) { yieldIn(x, 1) }, false},
		{"a later one", func(x *fixture) { yieldIn(x, 2) }, true},
		{"a resignation without one", func(x *fixture) {
			x.leadIn(1)
			x.lead.successorChosen(1, 3)
		}, true},
	})
}

func TestLeaderProposesToClearTheUncleanFlag(t *testing.T) {
	x := newFixture(t)
	x.leadIn(1)
	x.update(func(p *state.Partition) { p.Unclean = true })
	if x.lead.isr.pending == nil {
		t.Error("nothing was proposed")
	}
}

func TestOnlyOffsetsBeyondTheLogEndAreLowered(t *testing.T) {
	commit := func(partition int32, offset int64) func(*fixture) {
		return func(x *fixture) {
			x.apply(&statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{
				Group: "g", Generation: -1, From: statepb.OffsetOrigin_ORIGIN_KAFKA,
				Items: []*statepb.OffsetItem{{Topic: "t", Partition: partition, Offset: offset, RetentionMs: -1}},
			}})
		}
	}
	share := func(partition int32, offset int64) func(*fixture) {
		return func(x *fixture) {
			x.apply(&statepb.Command_SetShareOffsets{SetShareOffsets: &statepb.SetShareOffsets{
				Group: "s", Offsets: []*statepb.ShareOffset{{Topic: "t", Partition: partition, Offset: offset}},
			}})
		}
	}
	answer := func(code statepb.Code, err error) func(*fixture) {
		return func(x *fixture) {
			commit(0, 6)(x)
			x.answerProposals(&statepb.Result{Code: code}, err)
		}
	}
	type result struct{ proposed, reported, failed bool }
	observe := func(x *fixture) result {
		err := x.proposer.commitLowerOffsets(x.t.Context(), 0, 5)
		return result{len(x.proposed) > 0, x.hasLogged("lowered a committed offset"), err != nil}
	}
	lowered, failed := result{proposed: true, reported: true}, result{proposed: true, failed: true}
	runScenarios(t, observe, []scenario[result]{
		{"beyond the end", commit(0, 6), lowered},
		{"at the end", commit(0, 5), result{}},
		{"another partition", commit(1, 6), result{}},
		{"a share group beyond the end", share(0, 6), lowered},
		{"a share group at the end", share(0, 5), result{}},
		{"a share group of another partition", share(1, 6), result{}},
		{"the proposal is rejected", answer(statepb.Code_STALE, nil), failed},
		{"its outcome is unknown", answer(statepb.Code_OK, errPeer), failed},
	})

}

func TestLossCountsAsRecordedOnlyOnceItIsCommitted(t *testing.T) {
	type result struct{ done, warned bool }
	observe := func(x *fixture) result {
		var step prerequisite
		x.proposer.recordLoss(&step, 0, adminapi.OffsetRange{First: 3, Last: 8})
		x.env.Wait()
		return result{step.done, x.hasLogged("will retry")}
	}
	answer := func(code statepb.Code, err error) func(*fixture) {
		return func(x *fixture) {
			x.answerProposals(&statepb.Result{Code: code}, err)
			x.startBackground()
		}
	}
	runScenarios(t, observe, []scenario[result]{
		{"committed", answer(statepb.Code_OK, nil), result{done: true}},
		{"rejected", answer(statepb.Code_STALE, nil), result{warned: true}},
		{"unknown", answer(statepb.Code_OK, errPeer), result{warned: true}},
		{"the broker is stopping", func(x *fixture) {
			x.answerProposals(nil, context.Canceled)
			x.startCanceledBackground()
		}, result{}},
	})
}

func TestComparisonAfterARecoveryWaitsForBrokersThatAreDown(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.write(0, 4)
		epoch := x.recoverMetadata()
		x.register(1, "second")
		x.register(2, "second")
		x.changeRow(func(p *state.Partition) {
			p.MetadataLost = true
			p.Unsure = true
		})
		x.update(ledBy(1, epoch, 1, 2, 3))
		x.fetchedBy(2, x.positionAt(4))
		return x
	}
	type result struct{ awaited, asked string }
	observe := func(x *fixture) result {
		x.lead.compare()
		return result{fmt.Sprint(x.Status().Awaited), strings.Join(x.asked, ", ")}
	}
	waitLong := func(x *fixture) {
		x.clock.boot += 10 * testLagMax
		x.lead.compare()
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"without a timeout", waitLong, result{"[3]", ""}},
		{"and then for their reports", func(x *fixture) {
			waitLong(x)
			x.register(3, "second")
		}, result{"[]", ""}},
		{"the last report ends the wait", func(x *fixture) {
			x.register(3, "second")
			x.fetchedBy(3, x.positionAt(4))
			x.fenceBroker(2, false) // it has reported
		}, result{"[]", "lower offsets to 4"}},
	})
}

func TestLeaderComparesLogsUnlessItsOwnIsKnownToBeComplete(t *testing.T) {
	respond := func(hw id.Offset) func(*fixture) {
		return func(x *fixture) {
			x.integrity.distrust()
			x.must(x.receive(func(res *replication.Response) { res.HighWatermark = hw }))
		}
	}
	observe := func(x *fixture) bool {
		x.update(ledBy(1, 6, 1, 2, 3))
		return x.lead.tenure.compare != nil
	}
	runScenariosFrom(t, newFollower, observe, []scenario[bool]{
		{"it is complete", nothing, false},
		{"it was reopened", (*fixture).losePower, true},
		{"it has reached the high watermark since", respond(4), false},
		{"it has not", respond(5), true},
		{"its leader withheld the high watermark", respond(-1), true},
		{"the election is unclean", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Unclean = true })
		}, true},
		{"the longest log is unknown", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Unsure = true })
		}, true},
	})
}

func TestOnlyAnElectableReplicaWithoutLossesVouchesForALog(t *testing.T) {
	report := func(change func(*replication.Position)) func(*fixture) {
		return func(x *fixture) {
			pos := x.positionAt(0)
			change(pos)
			x.fetchedBy(2, pos)
		}
	}
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.compareIn(1, 9)
		return x
	}
	healthy := report(func(*replication.Position) {})
	reportOutsideISR := func(eligible ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			x.update(func(p *state.Partition) {
				p.ISR = []id.BrokerID{1}
				p.Eligible = eligible
			})
			healthy(x)
		}
	}
	runScenariosFrom(t, setup, func(x *fixture) bool { return x.lead.leads(-1) == nil }, []scenario[bool]{
		{"a member", healthy, true},
		{"a member with a full disk", report(func(p *replication.Position) {
			p.Limit(0, replication.Health{DiskFull: true})
		}), true},
		{"a member that has lost records", func(x *fixture) { x.reportDamaged(2, 0) }, false},
		{"an eligible replica", reportOutsideISR(2), true},
		{"any other replica", reportOutsideISR(), false},
	})
}

func TestBrokersAreAwaitedIndefinitelyOnlyAfterARecovery(t *testing.T) {
	// Brokers 1 and 2 have registered since the recovery, and broker 3 has not.
	recovered := func(change func(*state.Partition)) func(*testing.T) *fixture {
		return func(t *testing.T) *fixture {
			x := newFixture(t)
			x.write(0, 4)
			epoch := x.recoverMetadata()
			x.register(1, "second")
			x.register(2, "second")
			x.integrity.distrust()
			x.changeRow(func(p *state.Partition) {
				ledBy(1, epoch, 1, 2, 3)(p)
				change(p)
			})
			x.update(func(*state.Partition) {})
			return x
		}
	}
	for _, c := range []struct {
		name  string
		setup func(*testing.T) *fixture
		want  string
	}{
		{"the partition has no leader", recovered(func(p *state.Partition) {
			p.MetadataLost = true
			p.Leader = id.NoBroker
		}), "[3]"},
		{"another broker leads", recovered(func(p *state.Partition) {
			p.MetadataLost = true
			p.Leader = 2
		}), "[]"},
		{"a leader has begun since", recovered(func(p *state.Partition) { p.Unsure = true }), "[]"},
	} {
		if got := fmt.Sprint(c.setup(t).Status().Awaited); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestComparisonExpectsAReportUntilItsTimeout(t *testing.T) {
	var awaited []id.BrokerID
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.electUncleanly()
		awaited = nil
		return x
	}
	observe := func(x *fixture) bool { return x.lead.comparedLogs(awaited).peers[0].expected }
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"at the timeout", func(x *fixture) { x.clock.boot += testLagMax }, true},
		{"after it", func(x *fixture) { x.clock.boot += testLagMax + 1 }, false},
		{"the broker is awaited", func(x *fixture) {
			x.clock.boot += testLagMax + 1
			awaited = []id.BrokerID{2}
		}, true},
		{"it is fenced", func(x *fixture) { x.fenceBroker(2, false) }, false},
		{"it has yet to register after a recovery", func(x *fixture) { x.recoverMetadata() }, true},
	})
}

func TestComparisonEndsWithTheEventThatAllowsIt(t *testing.T) {
	type result struct {
		serves, complete bool
		matchedIn        id.LeaderEpoch
	}
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		x.compareIn(6, 0)
		return x
	}
	observe := func(x *fixture) result {
		return result{x.lead.leads(-1) == nil, x.integrity.complete, x.integrity.matchedIn}
	}
	ended := result{true, true, 6}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"none", nothing, result{}},
		{"a member's report", func(x *fixture) { x.fetchedBy(2, x.positionAt(4)) }, ended},
		{"the other members leave the ISR", func(x *fixture) { x.update(ledBy(1, 6, 1)) }, ended},
		{"the heir dies after another member has reported", func(x *fixture) {
			x.fetchedBy(2, &replication.Position{Epoch: 6, Offset: 5, LastEpoch: 3})
			x.fetchedBy(3, x.positionAt(4))
			x.lead.compareWithout(6, 2)
		}, ended},
		{"the last expected brokers are fenced", func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Unsure = true })
			x.update(ledBy(1, 7, 1, 2, 3))
			x.fenceBroker(2, false)
			x.fenceBroker(3, false)
			x.set.BrokersChanged(x.state.View())
		}, result{true, true, 7}},
	})
}
