//go:build !barnabas_nextlevel

package adminops

import "net/http"

// routes returns extra admin routes, which only test builds have.
func (ap *API) routes() map[string]http.HandlerFunc { return nil }
