package config

import "github.com/skiffmq/skiff/fsm/access"

// standardAuthorizer is the class whose rules Skiff implements.
const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// authorizer reads the authorization settings, and returns warnings about risky ones.
func (v *Values) authorizer(superUsers []string) (settings access.Settings, warnings []string, err error) {
	const class, allowEveryone, enforce = "authorizer.class.name", "allow.everyone.if.no.acl.found", "authorizer.enforce"
	settings = access.Settings{Enabled: v.text(class) != "", SuperUsers: superUsers}
	if !settings.Enabled {
		if v.role == RoleBroker && (v.given(allowEveryone) && !v.flag(allowEveryone) || v.given(enforce)) {
			warnings = append(warnings, "ACLs are not checked, because "+class+
				" is empty: every client may do everything; set "+class+"="+standardAuthorizer)
		}
		return settings, warnings, nil
	}
	if v.text(class) != standardAuthorizer {
		return settings, nil, v.problem(class, "write "+class+"="+standardAuthorizer,
			"Skiff cannot load Java classes, and implements only the StandardAuthorizer")
	}
	settings.AllowIfNoACL = v.flag(allowEveryone)
	settings.AuditOnly = v.role == RoleBroker && !v.flag(enforce)
	if settings.AuditOnly {
		warnings = append(warnings,
			enforce+"=false: requests that the ACLs deny are logged and then served, so every client may do everything")
	}
	if len(superUsers) == 0 {
		warnings = append(warnings,
			"super.users is empty: a wrong ACL can lock out every administrator; set super.users, for example to User:admin")
	}
	return settings, warnings, nil
}
