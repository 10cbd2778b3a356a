// Package batch splits lists whose length depends on the cluster into parts that each fit in one request.
package batch

import "iter"

const (
	// MaxItems limits the work that one request causes, and the size of its response.
	MaxItems = 1000
	// MaxBytes is half of the size limit of a broker's administrative requests. The other half is for the fields of
	// fixed size that accompany each item.
	MaxBytes = 512 << 10
)

// Split yields consecutive parts of items, none of them empty. A part has at most MaxItems, and their sizes add up to at
// most MaxBytes unless it has only one. size returns the bytes of an item's strings and lists.
func Split[T any](items []T, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for rest := items; len(rest) > 0; {
			n, bytes := 1, size(rest[0])
			for n < min(len(rest), MaxItems) && bytes+size(rest[n]) <= MaxBytes {
				n, bytes = n+1, bytes+size(rest[n])
			}
			if !yield(rest[:n:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// Names is Split for names.
func Names(names []string) iter.Seq[[]string] {
	return Split(names, func(name string) int { return len(name) })
}
