// Package daemon holds what quorumd and brokerd share: signals, startup checks, the memory limit, the version and the
// admin HTTP server.
//
// The admin server has these routes:
//
//	/livez    200 while the process is working, even if it is not ready
//	/readyz   200 if it can serve requests, otherwise 503 and the reason; ?verbose lists every check
//	/readyz/in-sync
//	          like /readyz, but a broker must also have been in all its ISRs since it started
//	/healthz  alias of /readyz
//	/status   JSON, see [Status]
//	/metrics  Prometheus metrics
//
// The server has no authentication, so it listens on loopback by default. It calls the functions of [Admin]
// concurrently, and they must not block.
package daemon
