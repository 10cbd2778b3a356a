package pages

import "testing"

// One address cannot keep all others from downloading.
func TestDownloadsShareThePlaces(t *testing.T) {
	var d downloaders
	for range 2 {
		for i, host := range []string{"a", "a", "a", "b", "b", "c"} {
			if err := d.enter(host); (err != nil) != (i == 2 || i == 5) {
				t.Fatalf("download %d: %v", i, err)
			}
		}
		for _, host := range []string{"b", "a", "a", "b"} {
			d.leave(host)
		}
	}
}
