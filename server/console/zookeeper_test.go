package console

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

func TestZnodePageHidesWhatTheZooKeeperPortHides(t *testing.T) {
	for _, c := range []struct {
		name      string
		port      ZnodeAccess
		principal string
		onHost    bool
		path      string
		shown     bool
	}{
		{"an open port", ZnodeAccess{}, authorizer.Anonymous, false, "/config/brokers", true},
		{"a private port", ZnodeAccess{Private: true}, authorizer.Anonymous, false, "/", false},
		{"a private port on its host", ZnodeAccess{Private: true}, authorizer.Anonymous, true, "/", true},
		{"a private port and a user", ZnodeAccess{Private: true}, "User:ann", false, "/", true},
		{"protected credentials", ZnodeAccess{SetACL: true}, authorizer.Anonymous, true, "/config/brokers", false},
		{"protected credentials and a user", ZnodeAccess{SetACL: true}, "User:ann", false, "/config/brokers", true},
		{"a znode without credentials", ZnodeAccess{SetACL: true}, authorizer.Anonymous, false, "/config/topics", true},
	} {
		n := newNode(t)
		n.znodes = c.port
		_, body, err := showZooKeeper(&visit{
			Request:   httptest.NewRequest(http.MethodGet, "/zookeeper?path="+c.path, nil),
			Principal: c.principal, OnHost: c.onHost, Refused: func(string) {},
			node: n,
			view: n.View(),
		})
		if refusal, ok := errors.AsType[*pageError](err); err != nil && (!ok || refusal.code != http.StatusForbidden) {
			t.Fatalf("%s: %v", c.name, err)
		}
		if shown := err == nil && !body.(*zookeeperBody).Hidden; shown != c.shown {
			t.Errorf("%s: shown is %t", c.name, shown)
		}
	}
}
