package zkcompat_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Cruise Control adds moves with a conditional setData.
func TestAddingMovesChecksTheVersion(t *testing.T) {
	f := newFakeLog(t, 2).raise(t, state.MaxLevel)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	c.create("/brokers/topics/t", `{"version":1,"partitions":{"0":[1],"1":[1],"2":[1],"3":[1]}}`, 0)
	move := func(partition int) string {
		return fmt.Sprintf(`{"version":1,"partitions":[{"topic":"t","partition":%d,"replicas":[2]}]}`, partition)
	}
	c.create(state.ReassignedPath, move(0), 0)
	for _, step := range []struct {
		partition int
		version   int32
		want      jute.Code
	}{{1, 0, jute.OK}, {2, 0, jute.BadVersion}} {
		m, _ := c.call(jute.OpSetData, &jute.SetDataRequest{Path: state.ReassignedPath, Data: []byte(move(step.partition)), Version: step.version})
		if m.Err != step.want {
			t.Errorf("adding partition %d: %v, want %v", step.partition, m.Err, step.want)
		}
	}
	c.wantMulti(nil, sets(state.ReassignedPath, move(3)))
	if m, _ := c.call(jute.OpCreate, createReq(state.ReassignedPath+"/child", nil, 0)); m.Err != jute.NoAuth {
		t.Errorf("a child, which would keep the znode forever: %v", m.Err)
	}
	c.must(jute.OpDelete, &jute.PathVersion{Path: state.ReassignedPath, Version: -1}) // the moves continue
	c.must(jute.OpSetData, &jute.SetDataRequest{Path: "/brokers/topics/t", Version: -1,
		Data: []byte(`{"partitions":{"0":[2,1],"1":[2,1],"2":[1],"3":[2,1],"4":[1]},"adding_replicas":{"0":[2]},"removing_replicas":{"0":[1]}}`)})
	m := c.must(jute.OpGetData, &jute.PathWatch{Path: "/brokers/topics/t"})
	if want := `"4":[1]},"adding_replicas":{"0":[2],"1":[2],"3":[2]},"removing_replicas":{"0":[1],"1":[1],"3":[1]}}`; !strings.Contains(string(m.body), want) {
		t.Errorf("the topic's znode is %q", m.body)
	}
}
