package state

import "strings"

// Gate names a safeguard for ZooKeeper-based consumers that deviates from plain ZooKeeper behavior.
type Gate string

// The gates. Each can be switched off for a group by GatesOff.
const (
	GateBarrier     Gate = "barrier"     // generations: held joins, merged events, one view for all
	GateClaim       Gate = "claim"       // a claim waits until the previous owner releases the partition
	GateOffset      Gate = "offset"      // members' reads of offsets wait for the release
	GateReservation Gate = "reservation" // below PlainClaimsLevel, an expired session's partitions take one more entry to become free
	GateDelete      Gate = "delete"      // owners are deleted by their own sessions and by tools only
	GateGhost       Gate = "ghost"       // sessions of members that gave up are expired
	GateDialect     Gate = "dialect"     // members with incompatible client libraries are rejected
	GateCommit      Gate = "commit"      // late commits of members that lost a partition are not applied
	GateFence       Gate = "fence"       // the first fetches of a member that wakes after its session expired are delayed
	GatePause       Gate = "pause"       // fetches with the group's client ID are delayed while the owner releases its partitions
	GateLoad        Gate = "load"        // sessions that spin are slowed down
)

// Gates lists all gates.
var Gates = []Gate{
	GateBarrier, GateClaim, GateOffset, GateReservation, GateDelete, GateGhost,
	GateDialect, GateCommit, GateFence, GatePause, GateLoad,
}

// GatesOff is the group configuration key that lists disabled gates, comma-separated, or "all".
const GatesOff = "legacy.gates.off"

// GateOn reports whether a gate is on for a group. None is if the group's sides are separate.
func (v *View) GateOn(group string, g Gate) bool {
	return v.gateOn(group, g) && !v.SidesSeparate(group)
}

func (t *tables) gateOn(group string, g Gate) bool {
	c, ok := t.configs.get(keyNames(GroupConfigs, group))
	return !ok || gateOn(c, g)
}

func gateOn(c *Config, g Gate) bool {
	off, ok := c.Get(GatesOff)
	if !ok {
		return true
	}
	for name := range strings.SplitSeq(off, ",") {
		name = strings.TrimSpace(name)
		if name == string(g) || name == "all" {
			return false
		}
	}
	return true
}
