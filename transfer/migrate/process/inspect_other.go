//go:build !linux

package process

import "time"

func Matching(func([]string) bool) []*Process { return nil }
func (*Process) Runtime() (time.Time, uint64) { return time.Time{}, 0 }
