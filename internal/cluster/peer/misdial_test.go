package peer

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestBothSidesDetectAnotherCluster(t *testing.T) {
	authority, err := trust.NewAuthority("c2")
	if err != nil {
		t.Fatal(err)
	}
	otherCA, err := trust.Found(authority, "new", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for name, keys := range map[string][2]*trust.Keys{
		"separate CAs": {keysOf(t, "old"), otherCA}, "one CA": {keysOf(t, "old"), keysOf(t, "new")}, "plaintext": {},
	} {
		member := start(t, "old", func(c *Config) { c.Keys = keys[0] })
		founder := start(t, "new", func(c *Config) { c.ClusterID, c.Keys = "c2", keys[1] })
		if _, err := member.Probe(testCtx(t), ToAddr(founder.Addr().String())); !errors.Is(err, ErrOtherCluster) {
			t.Errorf("%s: %v", name, err)
		}
		testtool.Eventually(t, testTimeout, func() error {
			if m, ok := founder.LastMisdial(); !ok || m.Directory != "old" || !m.From.IsLoopback() {
				return fmt.Errorf("%s: misdial %+v", name, m)
			}
			return nil
		})
	}
}
