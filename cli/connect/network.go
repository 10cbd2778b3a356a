package connect

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// networkKey is the context key for the machine.Network of a command.
type networkKey struct{}

// NetworkOf returns the network of the command that ctx belongs to.
func NetworkOf(ctx context.Context) machine.Network {
	if n, ok := ctx.Value(networkKey{}).(machine.Network); ok {
		return n
	}
	return localNetwork{machine.TCP()}
}

// WithNetwork makes the commands that run with the returned context connect through n.
func WithNetwork(ctx context.Context, n machine.Network) context.Context {
	return context.WithValue(ctx, networkKey{}, n)
}
