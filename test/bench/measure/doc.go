// Package measure observes a local cluster from the outside: it signals processes, times the recovery, and reads CPU
// and memory use from /proc. It prints every run and asserts nothing.
package measure
