//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package backup

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

// bucket is one test's prefix on a shared server, behind its own fault proxy.
type bucket struct {
	*s3test.Proxy
	t      *testing.T
	server *s3test.Server
	prefix string
}

func (b bucket) settings() properties { return b.Settings(b.prefix) }

var readOnly = properties{"object.storage.access.key.id": s3test.ReadOnlyAccessKey, "object.storage.secret.access.key": s3test.ReadOnlySecretKey}

func TestBackupOnS3(t *testing.T) {
	t.Parallel()
	server := s3test.Start(t)
	for name, test := range map[string]func(*testing.T, bucket){
		"runbook": testRunbook, "misconfiguration": testMisconfiguration, "outages": testOutages,
		"kills": testKillsLeaveNoOrphans, "requests": testRequestCounts,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, bucket{server.Proxy(t), t, server, name})
		})
	}
}

// A node serves despite each mistake, and reports its cause and remedy.
func testMisconfiguration(t *testing.T, b bucket) {
	c := start(t, 1)
	c.createTopic(orders)
	var written []*kgo.Record
	for _, mistake := range []struct {
		settings      properties
		faults        s3test.Faults
		cause, remedy string
	}{
		{properties{"object.storage.secret.access.key": "mistyped-secret"}, s3test.Faults{}, "credentials are missing or wrong", "object.storage.secret.access.key"},
		{properties{"object.storage.url": strings.Replace(b.URL(b.prefix), s3test.Bucket, "absent", 1)}, s3test.Faults{}, "bucket does not exist", "create the bucket"},
		{readOnly, s3test.Faults{}, "access is denied", "s3:PutObject"},
		{nil, s3test.Faults{DropConditions: true}, "conditional writes", "If-None-Match"},
	} {
		b.Set(mistake.faults)
		c.Node(1).Configure(b.settings())
		c.restart(mistake.settings)
		written = append(written, c.produce(orders, 2)...)
		c.awaitError(mistake.cause, mistake.remedy)
		c.refuses("backup create", mistake.cause, mistake.remedy)
		secret := c.Node(1).Property("object.storage.secret.access.key")
		if c.Node(1).Logged(secret) > 0 || strings.Contains(c.run("config get broker 1 --all"), secret) {
			t.Error("the secret key is in the log or in DescribeConfigs")
		}
	}
	if points := c.call("backup list").Points; len(points) > 0 {
		t.Errorf("a store without conditional writes has points: %v", points)
	}
	b.Set(s3test.Faults{})
	c.awaitRound()
	drill(t, b.settings()).requireRecords(orders, written)
}

// During an outage, producers continue, nothing new is evicted, and consumers keep their position.
func testOutages(t *testing.T, b bucket) {
	c := start(t, 1, b.settings())
	c.createTopic(orders, tiered...)
	written := c.fillTiered(orders)
	b.Set(s3test.Faults{Down: true})
	c.restart(properties{"object.storage.timeout.ms": "1000"})
	consumer := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{orders: {0: kgo.NewOffset().At(0)}}), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	began, unsaved := time.Now(), c.send(newRecords(orders, 30, 5000))
	written = append(written, unsaved...)
	for _, outage := range []struct {
		faults        s3test.Faults
		cause, remedy string
	}{
		{s3test.Faults{Down: true}, "unavailable", "reachable"},
		{s3test.Faults{Throttle: true}, "throttling", "request limit"},
		{s3test.Faults{Hang: true}, "timed out", "object.storage.timeout.ms"},
	} {
		b.Set(outage.faults)
		written = append(written, c.produce(orders, 2)...)
		c.awaitError(outage.cause, outage.remedy)
	}
	c.refuses("backup status", "timed out")
	eventually(t, func() error {
		report, _ := c.try("cluster doctor")
		return match(backupFinding.FindString(report), "timed out")
	})
	if lasted, age := time.Since(began).Seconds(), fixture.SumMetric(t, c.Nodes, "barnabas_backup_age_seconds"); age < lasted-1 {
		t.Errorf("the backup's age is %.1f s after an outage of %.1f s", age, lasted)
	}
	if len(c.replica(orders, 0).holding(unsaved[0])) == 0 {
		t.Error("a record was evicted before its upload")
	}

	b.Set(s3test.Faults{})
	c.restart(properties{"object.storage.timeout.ms": "30000"}) // a busy server needs more than the short timeout
	for next, ctx := int64(0), limited(t); next < int64(len(written)/partitions); {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
			t.Fatalf("fetch at offset %d: %v", next, err)
		}
		for _, r := range fetches.Records() {
			if next++; r.Offset != next-1 {
				t.Fatalf("the consumer received offset %d, want %d", r.Offset, next-1)
			}
		}
	}
	c.awaitRound()
	c.replica(orders, 0).awaitGone(unsaved[0])
	drill(t, b.settings()).requireRecords(orders, written)
}

// The node is killed during uploads and deletions, on a store with short listing pages.
func testKillsLeaveNoOrphans(t *testing.T, b bucket) {
	const pageSize = 3
	unrelated := []string{b.prefix + "/objects/notes.txt", b.prefix + "-other/objects/00/1-1-0123456789abcdef.pack"}
	for _, key := range unrelated {
		b.server.Put(t, key, []byte("unrelated"))
	}
	b.Set(s3test.Faults{PageSize: pageSize})
	c := start(t, 1, b.settings(), shortWindow)
	c.createTopic(orders, tiered...)
	written := c.fillTiered(orders)
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		hang := s3test.Faults{Method: method, Hang: true}
		b.Set(hang)
		written = append(written, c.send(newRecords(orders, 30, 5000))...)
		b.awaitHeld(method, 0)
		arrived := b.Requests(method)
		b.Set(hang) // completes the held requests, and holds the next ones
		written = append(written, c.produce(orders, 1)...)
		b.awaitHeld(method, arrived)
		c.kill()
		b.Set(s3test.Faults{PageSize: pageSize})
		c.startNodes()
		c.awaitRound()
	}
	c.awaitSinglePoint()
	c.requireRecords(orders, written)
	drill(t, b.settings()).requireRecords(orders, written)

	// SeaweedFS ends a listing early if emptied directories fill a page, which hides garbage. Its
	// default page is larger than the number of directories.
	b.Set(s3test.Faults{})
	c.run("topic delete orders")
	eventually(t, func() error {
		for _, key := range b.server.Keys(t, b.prefix+"/objects/") {
			if !strings.HasSuffix(key, ".snapshot") && key != unrelated[0] {
				return fmt.Errorf("%s is left after the deletion of the only topic", key)
			}
		}
		return nil
	})
	for _, key := range unrelated {
		if !bytes.Equal(b.server.Get(t, key), []byte("unrelated")) {
			t.Errorf("%s was changed", key)
		}
	}
}

// awaitHeld waits until a request hangs, and more than n with its method have arrived.
func (b bucket) awaitHeld(method string, n int) {
	b.t.Helper()
	eventually(b.t, func() error {
		if b.Requests(method) <= n || b.Held() == 0 {
			return fmt.Errorf("no new %s request is held", method)
		}
		return nil
	})
}

// awaitSinglePoint waits until all points but the newest have expired.
func (c *cluster) awaitSinglePoint() {
	c.t.Helper()
	eventually(c.t, func() error {
		if points := c.call("backup list").Points; len(points) != 1 {
			return fmt.Errorf("the points are %v, want one", points)
		}
		return nil
	})
}

// A round costs at most brokers + 3 PUTs whatever the number of partitions, and none when idle.
// Each measurement is repeated if it fails, because an election causes additional rounds.
func testRequestCounts(t *testing.T, b bucket) {
	const brokers, wide = 3, 60
	c := start(t, brokers, b.settings(), manualRounds)
	harness.CreateTopic(t, c.Brokers(), orders, wide, 1, nil)
	c.backUp()
	round := func(maxPuts, maxGets int) error {
		puts, gets := b.Requests(http.MethodPut), b.Requests(http.MethodGet)
		c.backUp()
		puts, gets = b.Requests(http.MethodPut)-puts, b.Requests(http.MethodGet)-gets
		t.Logf("%d PUTs, %d GETs", puts, gets)
		if puts > maxPuts || gets > maxGets {
			return fmt.Errorf("a round made %d PUTs and %d GETs, want at most %d and %d", puts, gets, maxPuts, maxGets)
		}
		return nil
	}
	eventually(t, func() error {
		batch := newRecords(orders, wide/partitions, 100)
		for p, r := range batch {
			r.Partition = int32(p)
		}
		c.send(batch)
		return errors.Join(round(brokers+3, 4*brokers), round(0, 4*brokers), round(0, brokers+1))
	})
}
