package migrate

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestSessionTimeoutIsListedAsKeptOnlyIfItIsDerived(t *testing.T) {
	const key = kafkameta.SessionTimeoutKey
	for _, c := range []struct{ given, derived, kept string }{{"", "6000", "6000"}, {"9000", "6000", ""}, {"", "", ""}} {
		var r CheckReport
		r.keepSessionTimeout(map[string]string{key: c.given}, plan{Derived: map[string]string{key: c.derived}})
		expectFindings(t, r.KeptDefaults, c.kept)
	}
}

func TestSessionTimeoutIsTheDefaultIfNoServerResponds(t *testing.T) {
	h := &Host{Site: &Site{}, ZooKeeper: zkclient.Servers{Addrs: []string{"down"}, Dial: dialGranting}}
	in := inspectionWith(nil)
	in.plan.Release = "1.1"
	in.tree.Live = true
	expectEqual(t, h.newPlanner().sessionTimeout(t.Context(), in), "6000")
}

func TestDerivedZooKeeperListenerAppliesUnlessAPortIsGiven(t *testing.T) {
	h := hostIn(t, started)
	h.record.Derived = settingsOf("zookeeper.listener=:2181")
	values := map[string]string{}
	h.Derive(values)
	expectEqual(t, values[zooKeeperListenerKey], ":2181")
}
