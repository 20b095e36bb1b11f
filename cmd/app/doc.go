// Package app is the folder of the libraries behind skiff, quorumd and brokerd. It has no code of its own.
//
// These packages are not a public API, and may change in any release. They are not in an internal folder only because
// skifftest and the test suites import them.
package app
