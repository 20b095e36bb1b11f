package config

import (
	"reflect"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestAuthorizerSettings(t *testing.T) {
	const class, admin = "authorizer.class.name=" + standardAuthorizer + "\n", "super.users=User:admin\n"
	admins := []string{"User:admin"}
	for file, c := range map[string]struct {
		want    access.Settings
		warning string
	}{
		class + admin: {access.Settings{Enabled: true, SuperUsers: admins}, ""},
		class + admin + "allow.everyone.if.no.acl.found=true": {access.Settings{Enabled: true, SuperUsers: admins, AllowIfNoACL: true}, ""},
		class + admin + "authorizer.enforce=false": {
			access.Settings{Enabled: true, SuperUsers: admins, AuditOnly: true}, "logged and then served",
		},
		class:                                  {access.Settings{Enabled: true}, "super.users is empty"},
		"allow.everyone.if.no.acl.found=false": {access.Settings{}, "ACLs are not checked"},
	} {
		in := brokerFlags()
		in.File, in.FileGiven = write(t, "server.properties", file), true
		b, err := LoadBroker(in)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(b.Access, c.want) || !strings.Contains(strings.Join(b.Warnings, "\n"), c.warning) {
			t.Errorf("%s\ngot %+v with warnings %q", file, b.Access, b.Warnings)
		}
	}
}

func TestOtherAuthorizerClassesAreRefused(t *testing.T) {
	_, err := LoadBroker(brokerFlags(flagged("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer")))
	if fix := refused(t, err, exit.CodeUsage, "AclAuthorizer"); !strings.Contains(fix, standardAuthorizer) {
		t.Errorf("the fix is %q", fix)
	}
}
