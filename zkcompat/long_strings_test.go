package zkcompat_test

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

func TestStringsThatKafkaCannotListAreRefused(t *testing.T) {
	n := newFakeLog(t, 1).node(t, 0)
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n})
	if err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, b, func(*zkcompat.Config) {})
	n.b = b
	c := session(t, addr)
	long := strings.Repeat("x", state.MaxText+1)
	doc := func(value string) []byte { return []byte(`{"version":1,"config":{"k":"` + value + `"}}`) }
	c.want(jute.BadArguments, jute.OpCreate, createReq("/config/clients/"+long, doc("v"), 0))
	c.want(jute.BadArguments, jute.OpCreate, createReq("/config/clients/c", doc(long), 0))
	c.want(jute.OK, jute.OpCreate, createReq("/config/clients/c", doc(long[1:]), 0))
	c.want(jute.BadArguments, jute.OpSetData, &jute.SetDataRequest{Path: "/config/clients/c", Data: doc(long), Version: -1})

	// What an earlier release has stored can be written back and deleted.
	n.await(id.Index(n.f.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: "clients", Name: long, Entries: []*statepb.ConfigEntry{{Name: "k", Value: long}}}}}).Index))
	c.want(jute.OK, jute.OpSetData, &jute.SetDataRequest{Path: "/config/clients/" + long, Data: doc(long), Version: -1})
	c.want(jute.OK, jute.OpDelete, &jute.PathVersion{Path: "/config/clients/" + long, Version: -1})
}
