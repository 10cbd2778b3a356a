package api

import "context"

// Describer is a pages.Node that runs mirrors.
type Describer interface {
	DescribeMirrors(ctx context.Context, name string) (*Response, error)
}
