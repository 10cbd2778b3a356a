package zookeeper

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group's members run the same application. If one of them needs the shared view, so do the others and
// their successors. That fact is therefore a setting of the group, which only an operator removes.

// fallbackFor returns the member that made the group fall back to the shared view, or "".
func (md *mode) fallbackFor() string {
	config, _ := md.View.Config(state.GroupConfigs, md.name)
	memberID, _ := config.Get(setting.LegacyFallbackKey)
	return memberID
}

// fallbackReason returns the reason for the shared view and its remedy, or "" without a fallback.
func (md *mode) fallbackReason() string {
	if md.fallbackFor() == "" {
		return ""
	}
	return fmt.Sprintf("member %s %s; to try member views again, run %s",
		state.Clip(md.fallbackFor()), nonconformityTexts[state.ListenerFailed],
		shell.Barnabas("config unset group", md.name, setting.LegacyFallbackKey).Code())
}

// fallBack ends the member views.
func (md *mode) fallBack(memberID string) {
	md.configure(&statepb.ConfigEntry{Name: setting.LegacyFallbackKey, Value: state.ClientKey(memberID)})
}

// withdrawFallback undoes fallBack for the same member.
func (md *mode) withdrawFallback(memberID string) {
	if md.nonconforming == memberID && md.nonconformity == state.ListenerFailed {
		md.blame("", 0)
	}
	if md.fallbackFor() == state.ClientKey(memberID) {
		md.configure(&statepb.ConfigEntry{Name: setting.LegacyFallbackKey, Remove: true})
	}
}

// configure changes one setting of the group. It depends on no other state, so it need not wait for a proposal.
func (md *mode) configure(entry *statepb.ConfigEntry) {
	md.Propose(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: state.GroupConfigs, Name: md.name, ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{entry}}}})
}
