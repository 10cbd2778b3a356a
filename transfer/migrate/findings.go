package migrate

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Findings are blockers and warnings, each with its remedy.
type Findings []kafkameta.Finding

// block adds a finding that prevents the operation. The remedy may be empty if the message has one.
func (f *Findings) block(remedy, format string, args ...any) {
	*f = append(*f, kafkameta.Finding{Blocker: true, Message: fmt.Sprintf(format, args...), Remedy: remedy})
}

func (f *Findings) warn(remedy, format string, args ...any) {
	*f = append(*f, kafkameta.Finding{Message: fmt.Sprintf(format, args...), Remedy: remedy})
}

// Blockers counts the findings that are not warnings.
func (f Findings) Blockers() (n int) {
	for _, finding := range f {
		if finding.Blocker {
			n++
		}
	}
	return n
}

// Err joins the blockers.
func (f Findings) Err() (err error) {
	for _, finding := range f {
		if finding.Blocker {
			err = errors.Join(err, errors.New(describeFinding(finding)))
		}
	}
	return err
}

func (f Findings) String() string {
	var b strings.Builder
	for _, finding := range f {
		label := "warning"
		if finding.Blocker {
			label = "BLOCKER"
		}
		fmt.Fprintf(&b, "%s: %s\n", label, describeFinding(finding))
	}
	return b.String()
}

func describeFinding(f kafkameta.Finding) string {
	if f.Remedy == "" {
		return f.Message
	}
	return strings.TrimSuffix(f.Message, ".") + ": " + f.Remedy
}

// FormatBytes uses decimal units.
func FormatBytes(n int64) string {
	if n < 1000 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/1000, 0
	for ; value >= 999.95; unit++ {
		value /= 1000
	}
	return fmt.Sprintf("%.1f %cB", value, "kMGTPE"[unit])
}

// Throttle passes on a changed message at most once a second, and an unchanged one once per
// interval. It drops those of the first second.
func Throttle(interval time.Duration, report func(string)) func(string) {
	var last string
	var at time.Time
	return func(message string) {
		if at.IsZero() {
			at = time.Now()
		}
		if elapsed := time.Since(at); elapsed > interval || elapsed > time.Second && message != last {
			last, at = message, time.Now()
			report(message)
		}
	}
}
