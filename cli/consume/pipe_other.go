//go:build !unix

package consume

import (
	"context"
	"io"
)

// untilPipeCloses returns parent. Without SIGPIPE, a closed pipe is an error of the next write.
func untilPipeCloses(parent context.Context, _ io.Writer) (_ context.Context, stop func()) {
	return parent, func() {}
}
