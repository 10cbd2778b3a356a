package kafkalog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestRefusalsKeepKafkasLogAndItsImport(t *testing.T) {
	finishWithCheckpoint := func(text string) func(*fakeBroker) error {
		return func(k *fakeBroker) error {
			check(t, os.WriteFile(filepath.Join(k.Source, cleanerFile), []byte(text), 0o600))
			_, _, err := k.tryFinish()
			return err
		}
	}
	for _, c := range []struct {
		refusal string
		step    func(*fakeBroker) error
	}{
		{"will not be overwritten", func(k *fakeBroker) error {
			check(t, os.WriteFile(filepath.Join(k.Source, ".lock"), nil, 0o600))
			_, err := Export(t.Context(), k.Source, nil, nil, ExportOptions{})
			return err
		}},
		{"has not finished", func(k *fakeBroker) error {
			_, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: {}})
			return err
		}},
		{"move the outdated one", func(k *fakeBroker) error {
			_, err := Prepare(t.Context(), []Dir{k.Dir, newBroker(t, 2).Dir}, Options{})
			return err
		}},
		{"is malformed", finishWithCheckpoint("0\n2\nevents 0 1\n")},
		{"is malformed", finishWithCheckpoint("0\n1\nevents 0 x\n")},
	} {
		k := newBroker(t, 2)
		k.produce(2)
		k.prepare()
		checkSource, checkImport := unchanged(t, k.dir()), unchanged(t, k.imported())
		err := c.step(k)
		if err == nil || !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("got %v, want an error with %q", err, c.refusal)
		}
		checkSource()
		checkImport()
	}
}
