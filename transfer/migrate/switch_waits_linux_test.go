package migrate

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestCommittedSwitchSucceedsOnlyIfTheNodeListens(t *testing.T) {
	open := config.Listener{Host: "127.0.0.1", Port: openPort(t).Port}
	closed := []config.Listener{{Host: "127.0.0.1", Port: -1}} // no connection is attempted
	for name, c := range map[string]struct {
		zooKeeperOnly bool
		config        config.Config
		configErr     error
		serves        bool
	}{
		"broker":                {config: config.Config{Listeners: []config.Listener{open}}, serves: true},
		"closed port":           {config: config.Config{Listeners: closed, ZooKeeperListen: open.Address()}},
		"ZooKeeper host":        {zooKeeperOnly: true, config: config.Config{Listeners: closed, ZooKeeperListen: open.Address()}, serves: true},
		"invalid configuration": {configErr: errors.New("bad setting")},
	} {
		t.Run(name, func(t *testing.T) {
			h := reopenHost(t, t.TempDir())
			h.ZooKeeperOnly = c.zooKeeperOnly
			h.Config, h.ConfigError = c.config, c.configErr
			synctest.Test(t, func(t *testing.T) {
				err := h.awaitServing(t.Context())
				if c.serves {
					noError(t, err)
				} else {
					expectError(t, err, "do not start Kafka")
				}
			})
		})
	}
}

// Until the node has left its provisional state, it may be the agent that holds the port open.
func TestCommittedSwitchWaitsForTheNodesRecord(t *testing.T) {
	for _, record := range []string{`{"version":1,"phase":"started","provisional":true}`, "{"} {
		h := reopenHost(t, t.TempDir())
		h.Config.Listeners = []config.Listener{{Host: "127.0.0.1", Port: openPort(t).Port}}
		putFile(t, record, h.file(recordFile))
		putFile(t, "", h.controlFiles().CommitMarker())
		synctest.Test(t, func(t *testing.T) {
			result := make(chan error, 1)
			go func() { result <- h.awaitServing(t.Context()) }()
			time.Sleep(time.Second)
			synctest.Wait()
			expectEqual(t, len(result), 0)
			putFile(t, `{"version":1,"phase":"started"}`, h.file(recordFile))
			noError(t, <-result)
		})
	}
}

func TestFullDiskEndsTheWaitForACheckpoint(t *testing.T) {
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		synctest.Test(t, func(t *testing.T) {
			h := hostIn(t, prepared)
			putFile(t, "0\n0\n", h.disks[0].source, logStartFile)
			h.ZooKeeper.Addrs = []string{"memory"}
			// This is the only failure of an import that a test can choose.
			h.ZooKeeper.Dial = func(context.Context, string) (net.Conn, error) { return nil, full }
			expectError(t, h.newImporter().awaitLogStarts(t.Context(), 0, io.Discard), full.Error())
		})
	}
}

func TestKeepingUpStoresTheRecordOnlyOnce(t *testing.T) {
	h, _ := loneBroker(t)
	h.ZooKeeper.Addrs = []string{"203.0.113.1:2181"} // on another host; Dial connects in memory
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		result := make(chan error)
		go func() { result <- h.newImporter().keepUp(t.Context(), 0, done) }()
		time.Sleep(keepUpInterval / 2)
		first, firstErr := os.Stat(h.file(recordFile))
		time.Sleep(keepUpInterval)
		second, secondErr := os.Stat(h.file(recordFile))
		close(done)
		noError(t, errors.Join(<-result, firstErr, secondErr))
		expectEqual(t, os.SameFile(first, second), true)
		expectEqual(t, reopenHost(t, h.logDirs()...).record.Imported, true)
	})
}
