// Package programs runs unchanged Kafka applications and client libraries against real Skiff processes.
//
// The tests that need Python, Java or Node.js skip unless those clients are installed.
// The slow ones run only with the flag
// -slow. `make long SUITE=programs` runs them all.
package programs
