package admin

import "net/http"

type patternRecorder []string

func (p *patternRecorder) HandleFunc(pattern string, _ func(http.ResponseWriter, *http.Request)) {
	*p = append(*p, pattern)
}

// Patterns lists the routes that Start registers.
func (c *Server) Patterns() []string {
	var all patternRecorder
	c.register(&all)
	return all
}
