package rpc

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Only super users can call a method without a rule. A node that needs it would fail, but only in a cluster with TLS.
func TestEveryMethodHasAnAccessRule(t *testing.T) {
	found := 0
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				checkAccessRule(t, service.Methods().Get(j))
				found++
			}
		}
	}
	if found != len(accessRules) {
		t.Errorf("%d methods, but %d rules", found, len(accessRules))
	}
}

func checkAccessRule(t *testing.T, method protoreflect.MethodDescriptor) {
	name := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
	request, err := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
	switch rule, listed := accessRules[name]; {
	case err != nil:
		t.Error(err)
	case !listed:
		t.Errorf("%s has no row in accessRules", name)
	case rule.sender != nil && (len(rule.roles) != 1 || rule.sender(request.New().Interface()) < 0):
		t.Errorf("%s: a rule with a sender needs one role, and a request with a node id", name)
	}
}
