// Package measure has what the benchmarks share: rounds of load, the warm-up of JVM peers, the CPU and memory use of
// processes, a minimal client for offset commits, and the generated parts of the result pages.
package measure
