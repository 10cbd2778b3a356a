package kafkalog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestAwaitLogStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active, stuck, empty, old := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
		var err error
		for _, dir := range []string{active, stuck, empty} {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, logStartFile), nil, 0o600))
		}
		for _, dir := range []string{active, stuck, old} {
			err = errors.Join(err, os.Mkdir(filepath.Join(dir, "t-0"), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		time.AfterFunc(30*time.Second, func() { _ = os.Chtimes(filepath.Join(active, logStartFile), began, began) })
		if left := AwaitLogStarts(ctx, []string{active, empty, old}); len(left) > 0 || time.Since(began).Round(time.Second) != 30*time.Second {
			t.Errorf("%v are left after %v, want none at the checkpoint", left, time.Since(began))
		}
		if left := AwaitLogStarts(ctx, []string{stuck}); !slices.Equal(left, []string{stuck}) {
			t.Errorf("%v are left, want the directory without a new checkpoint", left)
		}
	})
}

func TestImportStartsAtTheHigherLogStart(t *testing.T) {
	for _, c := range []struct{ saved, reported, want id.Offset }{{0, 3, 3}, {2, 3, 3}, {3, 2, 3}} {
		k := newBroker(t, 2)
		k.produce(5)
		if c.saved > 0 {
			k.checkpoint(logStartFile, c.saved)
		}
		k.prepare()
		options := Options{LogStarts: map[id.TopicPartition]id.Offset{events: c.reported}}
		_, _, err := Finish(t.Context(), []Dir{k.Dir}, map[string]id.TopicID{events.Topic: eventsID}, options)
		check(t, err)
		if got := openLog(t, k.imported()).LogStart(); got != c.want {
			t.Errorf("%+v: the log starts at %d", c, got)
		}
	}
}
