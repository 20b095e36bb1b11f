package history

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// securityChanges describes changes of ACLs, SCRAM credentials, delegation tokens and denied certificates. It never
// includes a secret.
func securityChanges(d *fsm.SecurityDelta, before, after *fsm.Image) []*quorumv1.HistoryChange {
	var list []*quorumv1.HistoryChange
	add := func(kind, subject, was, is, text string) {
		list = append(list, &quorumv1.HistoryChange{Kind: kind, Subject: subject, Before: was, After: is, Text: text})
	}
	for _, id := range d.ACLs {
		if a, ok := after.ACL(id); ok {
			add("acl", id.String(), "", a.String(), "access control entry added: "+a.String())
		} else if a, ok := before.ACL(id); ok {
			add("acl", id.String(), a.String(), "", "access control entry removed: "+a.String())
		}
	}
	for _, id := range d.ScramCredentials {
		if c, ok := after.ScramCredential(id); ok {
			list = append(list, CredentialSet(c))
		} else {
			list = append(list, CredentialRemoved(id))
		}
	}
	for _, id := range d.Tokens {
		was, _ := before.Token(id)
		is, _ := after.Token(id)
		switch {
		case is == nil && was == nil: // created and removed in one batch
		case is == nil:
			add("token", id, was.String(), "", "delegation token removed: "+was.String())
		case was == nil:
			add("token", id, "", is.String(), "delegation token created: "+is.String())
		default:
			add("token", id, was.String(), is.String(), fmt.Sprintf("delegation token %s of %s expires at %d (was %d)",
				id, is.Owner, is.ExpiryTimeMs, was.ExpiryTimeMs))
		}
	}
	for _, name := range d.Denials {
		was, _ := before.Denial(name)
		if is, ok := after.Denial(name); ok {
			add("denial", name, was.String(), is.String(), "certificate denied: "+is.String())
		} else {
			add("denial", name, was.String(), "", "certificate allowed again: "+name)
		}
	}
	return list
}

// CredentialSet describes a new or changed SCRAM credential, without its secrets.
func CredentialSet(c fsm.ScramCredential) *quorumv1.HistoryChange {
	return &quorumv1.HistoryChange{Kind: "credential", Subject: c.ScramID.String(), After: c.String(), Text: "credential set: " + c.String()}
}

// CredentialRemoved describes the removal of a SCRAM credential.
func CredentialRemoved(id fsm.ScramID) *quorumv1.HistoryChange {
	return &quorumv1.HistoryChange{Kind: "credential", Subject: id.String(), Before: id.String(), Text: "credential removed: " + id.String()}
}
