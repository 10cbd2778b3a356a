package groups

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// holdLimit is how long the coordinator holds a request for another ZooKeeper-based member.
const holdLimit = 1500 * time.Millisecond

// lazy is a simulated member that registers in the same format as the real client. It claims and
// releases partitions only on command.
type lazy struct {
	t         *testing.T
	conn      *zk.Conn
	group, id string
	owners    string // the path of its owner znodes
	pykafka   bool
	published time.Time // of its registration, by the server's clock
}

// registerLazy registers a lazy member and returns when its generation is published.
func registerLazy(t *testing.T, to fixture.Target, d consumers.Client, group string) *lazy {
	t.Helper()
	l := &lazy{t: t, conn: fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...), group: group, id: group + "_!lazy", owners: "/consumers/" + group + "/owners/" + group}
	registration := `{"version":1,"subscription":{"` + group + `":1},"pattern":"static","timestamp":"1400000000000"}`
	switch {
	case strings.HasPrefix(d.Name, "pykafka"):
		l.pykafka, registration, l.owners = true, group, "/consumers/"+group+"/owners/b'"+group+"'"
	case strings.HasPrefix(d.Name, "kafka-node"):
		registration = `{"version":1,"subscription":{"` + group + `": 1},"pattern":"white_list","timestamp":"1400000000000"}`
	case d.Name == "wvanbergen":
		registration = `{"pattern":"static","subscription":{"` + group + `":1},"timestamp":1400000000,"version":1}`
	}
	l.mkdir("/consumers/" + group + "/ids")
	l.mkdir(l.owners)
	l.create("/consumers/"+group+"/ids/"+l.id, registration, zk.FlagEphemeral)
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		_, stat, err := l.conn.Get("/consumers/" + group + "/ids/" + l.id)
		if err == nil {
			l.published = time.UnixMilli(stat.Ctime) // server time excludes client-side delays
		}
		return err
	})
	return l
}

func (l *lazy) mkdir(node string) {
	if node != "/" {
		l.mkdir(path.Dir(node))
		l.create(node, "", 0)
	}
}

func (l *lazy) create(node, data string, flags int32) {
	l.t.Helper()
	createNode(l.t, l.conn, node, []byte(data), flags)
}

// claim takes all partitions.
func (l *lazy) claim(admin map[int32]int32) {
	l.t.Helper()
	for p := range int32(fixture.Partitions) {
		name := fmt.Sprint(p)
		if l.pykafka {
			name = fmt.Sprintf("%d-%d", admin[p], p)
		}
		l.create(l.owners+"/"+name, l.id+map[bool]string{false: "-0"}[l.pykafka], zk.FlagEphemeral)
	}
}

// leave ends the session: its nodes go with it.
func (l *lazy) leave() { l.conn.Close() }
