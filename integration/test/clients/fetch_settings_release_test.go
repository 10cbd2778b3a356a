//go:build release

// CI leaves out tests that check what only a broker process has, such as its memory or its files.

package clients

import (
	"testing"
)

// Only a process serves large responses with sendfile.
func TestFetchSettingsWithSendfile(t *testing.T) { checkFetchSettings(t) }
