package raftmeta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// A record of another term would change the age that the next leader assumes for earlier leases.
func TestVoterConfirmsOnlyItsCurrentTerm(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		prove := func(term uint64) []byte {
			response, err := c.node("b").Prover.handleProve(c.t.Context(), "a", binary.BigEndian.AppendUint64(nil, term))
			rafttest.Must(c.t, err)
			return response
		}
		term := c.node("a").leaderTerm()
		before := prove(term)
		earlier := prove(term - 1)
		later := prove(term + 1)
		after := prove(term)
		if len(before) != 8 || len(earlier)+len(later) > 0 || !bytes.Equal(after, before) {
			c.t.Errorf("current term: %v, then %v; earlier term: %v; later term: %v", before, after, earlier, later)
		}
		_, err := c.node("b").Prover.handleProve(c.t.Context(), "a", []byte{1})
		if !errors.Is(err, errBadRequest) {
			c.t.Errorf("a short request: %v", err)
		}
	})
}

func TestProofFailsWithoutAQuorumInItsTerm(t *testing.T) {
	withLeader(t, "abcd", func(c *virtualCluster) {
		c.intercept(MethodProve, func(call rpc) ([]byte, error) {
			if call.to == "b" {
				return call.deliver()
			}
			return nil, nil
		})
		_, err := c.node("a").Prover.Prove(c.t.Context())
		if !errors.Is(err, ErrNoProof) {
			c.t.Errorf("two of four voters confirmed the term: %v", err)
		}
	})
}

func TestLeaderThatIsDeposedDuringAProofHasNone(t *testing.T) {
	withLeader(t, "ab", func(c *virtualCluster) {
		c.intercept(MethodProve, func(call rpc) ([]byte, error) {
			response, err := call.deliver()
			c.transfer("a", "b")
			return response, err
		})
		_, err := c.node("a").Prover.Prove(c.t.Context())
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("Prove returned %v", err)
		}
	})
	withLeader(t, "abc", func(c *virtualCluster) {
		a, voted := c.node("a"), c.node("b").Prover.Vote()
		synctest.Wait()
		c.clock.next.Store(new(func() { // it steps down without a new term
			c.isolate("a")
			time.Sleep(2 * a.cfg.Lease)
		}))
		_, err := a.Prover.ProveWith(c.t.Context(), "b", voted)
		if !errors.Is(err, ErrNotLeader) {
			c.t.Errorf("ProveWith returned %v", err)
		}
	})
}

func TestVoterThatChangesItsTermDuringAConfirmationGivesNone(t *testing.T) {
	withLeader(t, "abc", func(c *virtualCluster) {
		synctest.Wait()
		c.clock.next.Store(new(func() { c.transfer("a", "c") }))
		confirmed := c.node("b").Prover.Vote()
		if confirmed != 0 {
			c.t.Errorf("confirmed term %d", confirmed)
		}
	})
}
