// Package author carries the sender of a request in its context. Each port adds the sender, and raftmeta.Proposer.Sign
// attaches it to the administrative commands that are proposed under that context, so no handler has to.
package author

import (
	"context"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The values of Author.Port.
const (
	Kafka     = "kafka"
	ZooKeeper = "zookeeper"
	Admin     = "admin"  // including the web console
	Mirror    = "mirror" // a mirror has copied the change from its source
)

// Source describes a sender. It is asked only for the rare request that changes something.
type Source interface {
	Author() *statepb.Author
}

type key struct{}

// With returns a context whose commands come from s.
func With(ctx context.Context, s Source) context.Context { return context.WithValue(ctx, key{}, s) }

// Of returns the Source of a context, or nil.
func Of(ctx context.Context) Source {
	s, _ := ctx.Value(key{}).(Source)
	return s
}

// Describe returns the author of a context, or nil.
func Describe(ctx context.Context) *statepb.Author {
	if s := Of(ctx); s != nil {
		return s.Author()
	}
	return nil
}

type known struct{ author *statepb.Author }

func (k known) Author() *statepb.Author { return k.author }

// WithKnown is With for an author that is already described. It returns ctx if a is nil.
func WithKnown(ctx context.Context, a *statepb.Author) context.Context {
	if a == nil {
		return ctx
	}
	return With(ctx, known{a})
}

// New returns an author whose names are bounded and valid UTF-8.
func New(port, principal, host, client string) *statepb.Author {
	const maxPrincipal = 1000 // the subject of a certificate can be long
	principal = strings.ToValidUTF8(principal[:min(len(principal), maxPrincipal)], "?")
	return &statepb.Author{Port: port, Principal: principal, Host: state.Clip(host), Client: state.Clip(client)}
}
