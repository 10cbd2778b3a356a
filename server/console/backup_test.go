package console

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

type backedUpNode struct {
	*fakeNode
	status backupapi.Status
}

func (n backedUpNode) BackupStatus() backupapi.Status { return n.status }

func TestBackupInConsoleAndDoctor(t *testing.T) {
	aged := func(seconds float64) backupapi.Status {
		return backupapi.Status{State: backupapi.Active, IntervalMs: 60_000, CurrentAt: time.Now(), AgeSeconds: seconds}
	}
	for _, c := range []struct {
		status        backupapi.Status
		page, checkup string
	}{
		{backupapi.Status{State: backupapi.Off}, "The cluster is healthy", `"found":[]}`},
		{aged(42), "last recovery point 42s old", `"found":[],"backup":{`},
		{aged(600), "1 problem needs attention", `"care","where":"Backup","what":"no complete recovery point for 10m0s`},
		{backupapi.Status{State: backupapi.Foreign}, "belongs to another cluster", "barnabas cluster restore"},
		{backupapi.Status{State: backupapi.Active, RestoringPartitions: 2}, "2 partitions unavailable", `"bad","where":"Restore"`},
	} {
		n := newNode(t)
		send := startWith(t, n, nil, New(backedUpNode{n, c.status}, true, slog.New(slog.DiscardHandler)))
		assertPage(t, c.page, send("GET", "/", "", ""), 200, c.page)
		assertPage(t, c.page, send("GET", "/v1/checkup", "", ""), 200, c.checkup)
	}
}

type storeDownNode struct{ backedUpNode }

func (storeDownNode) RecoveryPoints(context.Context) (*backupapi.Response, error) {
	return nil, errors.New("the store timed out")
}

func TestBackupPageWithoutPoints(t *testing.T) {
	n := newNode(t)
	for want, node := range map[string]Node{
		"has no object store":                   n,
		"cannot be listed: the store timed out": storeDownNode{backedUpNode{n, backupapi.Status{State: backupapi.Active}}},
		"belongs to another cluster":            backedUpNode{n, backupapi.Status{State: backupapi.Foreign}},
	} {
		send := startWith(t, n, nil, New(node, true, slog.New(slog.DiscardHandler)))
		assertPage(t, want, send("GET", "/backup", "", ""), 200, want)
	}
}
