package machine

import (
	"context"
	"net"
)

// Resolver is implemented by a Network that has name servers of its own.
type Resolver interface {
	LookupHost(ctx context.Context, host string) (ips []string, err error)
}

// ResolverOf returns the resolver for the host names that n dials.
func ResolverOf(n Network) Resolver {
	if r, ok := n.(Resolver); ok {
		return r
	}
	return net.DefaultResolver
}
