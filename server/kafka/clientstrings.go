package kafka

import "github.com/barnabas-mq/barnabas/internal/interop/javatext"

// These functions make a client's strings fit for the metadata, logs and error messages.

// text replaces invalid UTF-8 with U+FFFD, as Java brokers do. The metadata accepts only valid
// UTF-8.
func text(s string) string { return javatext.Decode(s) }

// shortened truncates a client-supplied name, which can be 32 KB, for display.
func shortened(name string) string { return text(name[:min(len(name), 200)]) }

// clip truncates client input for use in an error message.
func clip(s string) string {
	if len(s) > 100 {
		return s[:100] + "..."
	}
	return s
}
