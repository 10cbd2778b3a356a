//go:build !barnabas_nextlevel

package node

import "net/http"

// routes returns extra admin routes, which only test builds have.
func (n *node) routes() map[string]http.HandlerFunc { return nil }
