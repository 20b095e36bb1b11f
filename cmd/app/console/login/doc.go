// Package login decides who may see the console, and with which credentials
// (docs/internals/design/security.md#console). It renders no page.
//
// A [Gate] stands before every request. It refuses other methods than GET, unknown host names and requests from other
// sites. If it has [Users], it also demands a session or HTTP basic authentication. Each session has a goroutine that
// repeats the check of its user, and ends the session's requests when the check fails or the session expires.
package login
