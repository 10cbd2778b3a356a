package kafka

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/partition/share"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func (h *shareHandlers) groupSources(group string) setting.Sources {
	return h.deps.Views.View().GroupSources(group, h.cfg.ID, h.cfg.Static)
}

// shareSettings returns the values in force of a share group's settings.
func (h *shareHandlers) shareSettings(group string) share.Settings {
	s := h.groupSources(group)
	set := share.Settings{
		Locks:      int(s.Int(setting.SharePartitionMaxRecordLocks)),
		Deliveries: int(s.Int(setting.ShareDeliveryCountLimit)),
		Lock:       time.Duration(s.Int(setting.ShareRecordLockDurationMs)) * time.Millisecond}
	reset, _ := groupSetting(state.ShareReset)
	set.Reset, _ = parseReset(s.Text(reset)) // Sources returns only valid values
	if s.Text(setting.ShareIsolationLevel) == "read_committed" {
		set.Isolation = partition.ReadCommitted
	}
	return set
}

// shareRenews reports whether a share group allows acquisition lock renewal.
func (h *shareHandlers) shareRenews(group string) bool {
	return h.groupSources(group).Bool(setting.ShareRenewAcknowledgeEnable)
}

func shareReset(v string) error {
	_, err := parseReset(v)
	return err
}

// parseReset reads share.auto.offset.reset.
func parseReset(v string) (r share.Reset, err error) {
	of, isDuration := strings.CutPrefix(v, "by_duration:")
	switch {
	case v == "latest":
	case v == "earliest":
		r.Earliest = true
	case isDuration:
		if r.Since, err = parseISODuration(of); err == nil && r.Since <= 0 {
			err = errors.New("expected a positive duration")
		}
	default:
		err = errors.New("expected earliest, latest, or by_duration: followed by an ISO 8601 duration")
	}
	return r, err
}

// parseISODuration reads what java.time.Duration does: PnDTnHnMn.nS. A day has 24 hours.
func parseISODuration(v string) (d time.Duration, err error) {
	wrong := errors.New("expected an ISO 8601 duration, such as PT1H30M")
	rest, ok := strings.CutPrefix(strings.ToUpper(v), "P")
	days, clock, timed := strings.Cut(rest, "T")
	if !ok || rest == "" || timed && clock == "" {
		return 0, wrong
	}
	take := func(in *string, unit string, of time.Duration) {
		n, after, ok := strings.Cut(*in, unit)
		if !ok {
			return
		}
		x, e := strconv.ParseFloat(n, 64)
		if e != nil || unit != "S" && strings.Contains(n, ".") || x*float64(of) > float64(1<<62) || x < 0 {
			err = wrong
			return
		}
		*in, d = after, d+time.Duration(x*float64(of))
	}
	take(&days, "D", 24*time.Hour)
	take(&clock, "H", time.Hour)
	take(&clock, "M", time.Minute)
	take(&clock, "S", time.Second)
	if days != "" || clock != "" || d < 0 {
		err = wrong
	}
	return d, err
}
