package round

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

func (c *testCluster) restartWith(adjust func(*Config)) {
	c.adjust = adjust
	c.restart()
}

func hourly(cfg *Config) {
	cfg.Interval = time.Hour
	cfg.DeleteDelay = time.Hour
}

func TestBacklogIsUploadedWithoutPauses(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		p.produce(180)
		c.restartWith(hourly)
		c.uploaders[0].BytesPerSecond = 20
		c.run()
		time.Sleep(time.Duration(p.replicas[0].Size()/20)*time.Second + 5*time.Second)
		if b := c.view.Load().Backup(); b.Partial > 0 || b.CurrentMs == 0 {
			t.Errorf("status %v", b)
		}
	})
}

func TestFailingRoundsBackOff(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		p.elect(id.NoBroker)
		c.restartWith(hourly)
		barriers := c.countBarriers()
		c.run()
		time.Sleep(10 * time.Minute)
		if n := barriers(); n < 10 || n > 25 {
			t.Errorf("%d rounds in ten minutes", n)
		}
	})
}

func (c *testCluster) countBarriers() func() int {
	var mu sync.Mutex
	count := 0
	c.beforePropose = func(cmd *pb.Command) error {
		mu.Lock()
		defer mu.Unlock()
		if cmd.GetBackupBarrier() != nil {
			count++
		}
		return nil
	}
	return func() int {
		mu.Lock()
		defer mu.Unlock()
		return count
	}
}

func TestNodesThatStopTogetherShareARound(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		barriers := c.countBarriers()
		var nodes sync.WaitGroup
		for range 3 {
			nodes.Go(func() { check(flush(c)) })
		}
		nodes.Wait()
		if barriers() != 1 {
			t.Errorf("%d rounds", barriers())
		}
	})
}

func TestFlushThatCannotBeginReportsIt(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		check(c.leader.Exclusive(t.Context(), func() error {
			_, createErr := c.leader.Create(ctx)
			if err := c.leader.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(createErr, context.DeadlineExceeded) {
				t.Errorf("Flush: %v; Create: %v", err, createErr)
			}
			return nil
		}))
	})
}

func TestCreateReportsAFailedRound(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.store.Before(storetest.Fail(store.ErrDenied))
		if resp, err := c.leader.Create(t.Context()); !errors.Is(err, store.ErrDenied) {
			t.Errorf("%+v, %v", resp, err)
		}
	})
}

func TestCollectionIsRepeatedEarlyIfItsFailureMayPass(t *testing.T) {
	for class, early := range map[error]bool{store.ErrUnavailable: true, store.ErrNotFound: true, store.ErrDenied: false} {
		withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
			c.backUp()
			p.produce(1)
			c.backUp()
			time.Sleep(2 * retention)
			c.restartWith(hourly)
			c.store.Before(storetest.Fail(class, store.OpDelete))
			c.run()
			time.Sleep(30 * time.Minute)
			c.expectError("expired objects are not being deleted")
			if n := c.store.Requests(store.OpDelete); (n > 1) != early {
				t.Errorf("%v: %d attempts", class, n)
			}
		})
	}
}

func TestUploadOfAFencedBrokerIsAbandoned(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.restartWith(func(cfg *Config) {
			cfg.Upload = func(ctx context.Context, b id.BrokerID, _ *upload.Request) ([]upload.Result, error) {
				time.Sleep(time.Minute)
				if ctx.Err() != nil {
					t.Error("the upload of a live broker was abandoned")
				}
				row, _ := c.view.Load().Broker(b)
				c.do(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: int32(b), Epoch: uint64(row.Epoch)}}})
				<-ctx.Done()
				return nil, ctx.Err()
			}
		})
		began := time.Now()
		err := flush(c)
		if err == nil || !strings.Contains(err.Error(), "went offline") || time.Since(began) > time.Minute+time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
