package broker

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/sharepartition"
	"github.com/barnabas-mq/barnabas/sharepartition/inflight"
)

// shareSettings resolves a share group's settings from the group configuration, then the broker's,
// then the defaults.
func (h *shareHandlers) shareSettings(group string) sharepartition.Settings {
	row, _ := h.deps.Views.View().Config(state.GroupConfigs, group)
	get := func(name string) string {
		if row != nil {
			if v, ok := row.Get(name); ok {
				return v
			}
		}
		if v, ok := h.cfg.Static[state.BrokerSetting(name)]; ok {
			return v
		}
		def, _ := groupSetting(name)
		return def.Default
	}
	number := func(name string) int {
		n, _ := strconv.Atoi(get(name)) // checked
		return n
	}
	set := sharepartition.Settings{Limits: inflight.Limits{Locks: number(state.ShareLocks), Deliveries: number(state.ShareDeliveries), Lock: time.Duration(number(state.ShareLock)) * time.Millisecond}}
	set.Reset, _ = parseReset(get(state.ShareReset))
	if get(state.ShareIsolation) == "read_committed" {
		set.Isolation = partition.ReadCommitted
	}
	return set
}

// shareRenews reports whether a share group allows acquisition lock renewal.
func (h *shareHandlers) shareRenews(group string) bool {
	row, ok := h.deps.Views.View().Config(state.GroupConfigs, group)
	if !ok {
		return true
	}
	v, ok := row.Get(state.ShareRenew)
	return !ok || strings.EqualFold(v, "true")
}

func shareReset(v string) error {
	_, err := parseReset(v)
	return err
}

// parseReset reads share.auto.offset.reset.
func parseReset(v string) (r sharepartition.Reset, err error) {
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
