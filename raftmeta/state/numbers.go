package state

// AllPartitions returns the partition numbers from 0 to n-1.
func AllPartitions(n int32) []int32 {
	out := make([]int32, n)
	for i := range out {
		out[i] = int32(i)
	}
	return out
}
