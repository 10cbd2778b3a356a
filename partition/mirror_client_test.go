package partition

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// plainSources connects mirrors to sources that need no authentication.
type plainSources struct{}

func (plainSources) Dial(_ context.Context, m *state.Mirror) (MirrorSource, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(m.Servers...), kgo.DisableClientMetrics())
	if err != nil {
		return nil, err
	}
	return plainSource{client, m.Servers}, nil
}

func (plainSources) IsAuthError(error) bool { return false }

type plainSource struct {
	client  *kgo.Client
	servers []string
}

func (s plainSource) Serves(m *state.Mirror) bool { return slices.Equal(s.servers, m.Servers) }

func (s plainSource) Metadata(ctx context.Context, _ []string) (*kmsg.MetadataResponse, error) {
	return kmsg.NewPtrMetadataRequest().RequestWith(ctx, s.client)
}

func (s plainSource) Broker(node int32) kmsg.Requestor { return s.client.Broker(int(node)) }

func (plainSource) MaxVersion(key kmsg.Key) int16 { return key.Request().MaxVersion() }

func (s plainSource) Clone(ctx context.Context) (MirrorSource, error) {
	return plainSources{}.Dial(ctx, &state.Mirror{Servers: s.servers})
}

func (s plainSource) Close() { s.client.Close() }
