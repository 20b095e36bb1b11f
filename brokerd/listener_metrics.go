package brokerd

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/brokerd/kafka"
)

func listenerMetric(name, help string) *prometheus.Desc {
	return describe(name, help, "listener")
}

// Metrics that every listener has.
var (
	listenerUnprotected = listenerMetric("skiff_listener_unprotected", "1 if other hosts can reach the listener and it has no TLS.")
	authSucceeded       = listenerMetric("skiff_listener_authentications_total", "Connections that completed the listener's TLS handshake and SASL login.")
	authRenewed         = listenerMetric("skiff_listener_reauthentications_total", "SASL sessions that a client extended by logging in again.")
	authFailed          = listenerMetric("skiff_listener_authentication_failures_total", "Connections that failed the TLS handshake or the SASL login.")
	sessionsExpired     = listenerMetric("skiff_listener_sessions_expired_total", "Connections closed because they sent a request after the end of their SASL session.")
	sessionsRevoked     = listenerMetric("skiff_listener_sessions_revoked_total", "Connections closed because their SCRAM credential or delegation token was removed.")
)

func (out sink) listener(l Listener, stats kafka.AuthenticationStats) {
	out.gauge(listenerUnprotected, flag(l.Exposed), l.Name)
	for desc, n := range map[*prometheus.Desc]int64{
		authSucceeded: stats.Succeeded, authRenewed: stats.Renewed, authFailed: stats.Failed, sessionsExpired: stats.Expired, sessionsRevoked: stats.Revoked,
	} {
		out.counter(desc, float64(n), l.Name)
	}
}
