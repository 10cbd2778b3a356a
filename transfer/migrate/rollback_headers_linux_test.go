package migrate

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	batch "github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

const lostHeader = "topic a: records that lose their headers: 1"

// brokerOfOldKafka returns the only broker of a cluster that was migrated from Kafka 0.10.2. Its ZooKeeper runs.
func brokerOfOldKafka(t *testing.T) *Host {
	h, _ := loneBroker(t)
	h.Release = "0.10.2.2"
	_, err := h.Adopt(t.Context())
	noError(t, err)
	firstStart(t, h)
	putFile(t, string(marshal(t, keysOf(t, 0))), h.disks[0].data(keysFile))
	return h
}

func produceWithHeader(t *testing.T, h *Host) { produceTraced(t, h, []byte("traced")) }

func produceTraced(t *testing.T, h *Host, value []byte) {
	l, _, err := log.Open(vfs.OS(), h.disks[0].data(partitionsDir, "a-0"), log.Config{}, 0)
	noError(t, err)
	records := []batch.Record{{Value: value}}
	records[0].SetHeaders([]batch.Header{{Key: "traceparent", Value: []byte("1")}})
	b, err := batch.NewCodecs(0).Build(nil, batch.PlainHeader(), records)
	noError(t, err)
	_, err = l.AppendAsLeader(b, 1, 1000)
	noError(t, errors.Join(err, l.Roll(1000), l.Close()))
}

func TestManagedRollbackShowsLostHeadersInItsPlanAndNeverRefusesForThem(t *testing.T) {
	h := brokerOfOldKafka(t)
	h.ZooKeeper.Addrs, h.ZooKeeper.Dial = nil, nil
	plan := func() string {
		var outline strings.Builder
		noError(t, runStep(t, h, switchover.StepPlan, &outline))
		return outline.String()
	}
	expectEqual(t, strings.Contains(plan(), "headers"), false)
	produceWithHeader(t, h)
	expectEqual(t, strings.Contains(plan(), lostHeader), true)
	expectEqual(t, strings.Contains(string(exportUntilTheVote(t, h).Report), lostHeader), true)
}

func TestManualRollbackAsksOnlyIfItDropsHeaders(t *testing.T) {
	var shown strings.Builder
	declined := errors.New("declined")
	o := SwitchOptions{StateDir: t.TempDir(), Manual: true, Out: &shown, Confirm: func(string) error { return declined }}
	_, err := brokerOfOldKafka(t).ReturnToKafka(t.Context(), o)
	noError(t, err)

	h := brokerOfOldKafka(t)
	produceWithHeader(t, h)
	_, err = h.ReturnToKafka(t.Context(), o)
	expectError(t, err, "declined")
	expectMentions(t, &shown, lostHeader)
	noError(t, h.mayStart())

	o.Confirm = confirmed
	report, err := h.ReturnToKafka(t.Context(), o)
	noError(t, err)
	expectMentions(t, report, lostHeader)
}

func TestHeadersOfARecreatedTopicAreSoughtFromItsStart(t *testing.T) {
	h := brokerOfOldKafka(t)
	produceWithHeader(t, h)
	rb := h.newRollback()
	d, err := rb.forecast(t.Context(), manualMode, rb.rollbackReport())
	noError(t, err)
	message := make([]byte, 26) // empty, in format 0
	message[11] = 14
	for _, name := range []string{segment, "00000000000000000100.log"} {
		putFile(t, string(message), h.disks[0].source, "a-0", name)
	}
	expectFindings(t, rb.lostHeaders(t.Context(), d)) // Kafka wrote the offsets up to 100
	d.Input.Source.Topics[0].ID[0]++
	expectFindings(t, rb.lostHeaders(t.Context(), d), lostHeader)
}

func TestConfirmedRollbackLeavesTheCountOfHeadersToTheExport(t *testing.T) {
	h := brokerOfOldKafka(t)
	produceWithHeader(t, h)
	var shown strings.Builder
	o := SwitchOptions{StateDir: t.TempDir(), Manual: true, Confirmed: true, Out: &shown, Confirm: confirmed}
	report, err := h.ReturnToKafka(t.Context(), o)
	noError(t, err)
	expectEqual(t, strings.Contains(shown.String(), "headers"), false)
	expectMentions(t, report, lostHeader)

	h = brokerOfOldKafka(t)
	h.ZooKeeper.Addrs, h.ZooKeeper.Dial = nil, nil
	produceWithHeader(t, h)
	for _, isConfirmed := range []bool{false, true} {
		var outline strings.Builder
		noError(t, runStep(t, h, planStep(SwitchOptions{Confirmed: isConfirmed}), &outline))
		expectEqual(t, strings.Contains(outline.String(), lostHeader), !isConfirmed)
	}
}

// At one byte per second, each of these would take days.
func TestRateDoesNotLimitTheLogsOfAStoppedNode(t *testing.T) {
	for name, run := range map[string]func(context.Context, *Host, *strings.Builder) error{
		"plan": func(ctx context.Context, h *Host, out *strings.Builder) error {
			h.ZooKeeper.Addrs, h.ZooKeeper.Dial = nil, nil
			return h.newRollback().printOutline(ctx, out, true)
		},
		"dry run": func(ctx context.Context, h *Host, out *strings.Builder) error {
			report, err := h.PreviewRollback(ctx)
			if err == nil {
				out.WriteString(report.String())
			}
			return err
		},
		"manual": func(ctx context.Context, h *Host, out *strings.Builder) error {
			_, err := h.ReturnToKafka(ctx, SwitchOptions{StateDir: t.TempDir(), Manual: true, Out: out, Confirm: confirmed})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := brokerOfOldKafka(t)
			produceTraced(t, h, make([]byte, 500_000))
			h.BytesPerSecond = 1
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var out strings.Builder
			noError(t, run(ctx, h, &out))
			expectMentions(t, &out, lostHeader)
		})
	}
}

func TestRateLimitsTheScanOfARunningNode(t *testing.T) {
	h := brokerOfOldKafka(t)
	h.ZooKeeper.Addrs, h.ZooKeeper.Dial = nil, nil
	h.BytesPerSecond = 1 << 30
	var node locks
	defer node.release()
	noError(t, h.lockNode(&node))
	rb := h.newRollback()
	noError(t, rb.printOutline(t.Context(), new(strings.Builder), true))
	expectEqual(t, rb.readRate(), h.BytesPerSecond)
}
