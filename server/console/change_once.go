package console

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"sync"
)

// A browser can send a confirmation twice: on a double click, or on a reload if script.js does not run. Each preview
// therefore has a random token, and a node remembers the outcomes of its latest confirmations.

// tokenField is the form field with the token. A request without it did not come from a preview, and is not remembered.
const tokenField = "token"

// maxOutcomes bounds the memory of confirmations. An outcome holds a few sentences, and no record or password.
const maxOutcomes = 256

type confirmationKey [sha256.Size]byte

// confirmations holds the outcomes of the latest confirmations. It is safe for concurrent use.
type confirmations struct {
	mu       sync.Mutex
	outcomes map[confirmationKey]*outcome
	order    []confirmationKey // oldest first
}

// outcome is what became of one confirmation.
type outcome struct {
	sync.Mutex // held while a request with the confirmation is served

	attempted bool // the change was sent to the cluster
	result    result
	err       error
}

// outcomeOf returns the outcome that all requests with this visitor and form share.
func (c *confirmations) outcomeOf(v *visit) *outcome {
	if v.PostForm.Get(tokenField) == "" {
		return &outcome{}
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", v.Principal, v.URL.Path, v.Form.Encode()))
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.outcomes[key]; ok {
		return known
	}
	if len(c.order) == maxOutcomes {
		delete(c.outcomes, c.order[0])
		c.order = c.order[1:]
	}
	c.outcomes[key], c.order = &outcome{}, append(c.order, key)
	return c.outcomes[key]
}

// repeat returns the page for a confirmation that was attempted before.
func (o *outcome) repeat(c *change, s formValues) (*changeBody, error) {
	if o.err != nil {
		return nil, &pageError{http.StatusConflict, "This change was already submitted",
			"It was not sent again. The first attempt ended with an error: " + asSentence(o.err.Error())}
	}
	return &changeBody{Title: c.title, Up: c.up(s), Result: new(o.result), Repeated: true}, nil
}
