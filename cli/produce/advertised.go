package produce

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// advertisedWait limits what brokers that do not respond add to the start of the command.
const advertisedWait = time.Second

// checkAdvertised returns an error if every broker that the client has discovered closes a new connection at once.
// Their addresses then need other security settings than the bootstrap server's. Any other failure may pass.
func checkAdvertised(ctx context.Context, cl *kgo.Client) (err error) {
	ctx, cancel := context.WithTimeout(ctx, advertisedWait)
	defer cancel()
	brokers := cl.DiscoveredBrokers()
	results := make(chan error, len(brokers))
	for _, b := range brokers {
		go func() {
			_, err := b.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
			results <- err
		}()
	}
	for range brokers {
		closed, wasClosed := errors.AsType[*kgo.ErrFirstReadEOF](<-results)
		if !wasClosed {
			return nil
		}
		err = fmt.Errorf("no broker is reachable at its advertised address: %w", closed)
	}
	isOutage := err != nil && cl.Ping(ctx) != nil // the bootstrap server has stopped responding too
	if isOutage {
		return nil
	}
	return err
}
