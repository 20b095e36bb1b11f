// Package security tests TLS, SASL, ACLs and quotas on real clusters with real clients.
package security
