package kafkalog

import (
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
)

// The end of the leader's log limits the export of every replica.
func TestUnreadableBatchIsNotTakenForTheEndOfALog(t *testing.T) {
	filefault.Plan{Spared: []string{`(open|stat|list) .*`, `read .*checkpoint`}}.Each(t, func(t *testing.T, fault *filefault.Fault) {
		l := newLiveLog(t, 2)
		l.produce(3)
		check(t, l.Close())
		var own *StoppedLog
		err := fault.During(func() (err error) {
			own, err = ReadStoppedLog(l.replica.Path)
			return err
		})
		if err == nil && own.End != 6 {
			t.Errorf("the log ends at offset %d", own.End)
		}
	})
}
