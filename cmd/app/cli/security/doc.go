// Package security has the commands for identities and their rights: acl, user, token, quota, pki and security.
package security
