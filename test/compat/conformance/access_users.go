package conformance

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha512"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	scramclient "github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// superUser must exist before the comparison starts.
	superUser       = "admin"
	userPassword    = "password of the comparison"
	scramIterations = 4096
)

// Users returns the names of the users that send the probes. A name lists the user's ACLs, separated by "+". There is a
// user for each single right, and for the combinations that some APIs need.
func Users() []string {
	users := []string{"none"}
	for t := authorizer.TypeTopic; t <= authorizer.TypeUser; t++ {
		for op := authorizer.All; op <= authorizer.TwoPhaseCommit; op++ {
			if op == authorizer.All || t.Operations().Has(op) {
				users = append(users, t.String()+"."+op.String())
			}
		}
	}
	return append(users,
		"Cluster.Delete", "Group.Read+Topic.Read", "Group.Read+Topic.Describe", "Group.Delete+Topic.Read",
		"Topic.Create+Topic.Describe", "Cluster.Create+Topic.Describe", "Topic.Create+Topic.DescribeConfigs",
		"TransactionalId.Write+Topic.Write", "TransactionalId.Write+Group.Read",
		"TransactionalId.Write+Group.Read+Topic.Read",
		"Topic.All+deny.Topic.Describe", "Topic.All+deny.Topic.Write",
		"otherhost.Topic.All", "thishost.Topic.Read", superUser)
}

// aclsOf returns the ACLs that a user's name lists.
func aclsOf(user string) (acls []kmsg.CreateACLsRequestCreation) {
	for right := range strings.SplitSeq(user, "+") {
		for t := authorizer.TypeTopic; t <= authorizer.TypeUser; t++ {
			for op := authorizer.All; op <= authorizer.TwoPhaseCommit; op++ {
				if modifier, ok := strings.CutSuffix(right, t.String()+"."+op.String()); ok {
					acls = append(acls, aclFor(user, modifier, t, op))
				}
			}
		}
	}
	return acls
}

func aclFor(user, modifier string, t authorizer.ResourceType, op authorizer.Operation) kmsg.CreateACLsRequestCreation {
	acl := kmsg.CreateACLsRequestCreation{
		ResourceType: kmsg.ACLResourceType(t), ResourceName: "my-", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
		Principal: "User:" + user, Host: "*", Operation: kmsg.ACLOperation(op), PermissionType: kmsg.ACLPermissionTypeAllow,
	}
	literals := map[authorizer.ResourceType]string{
		authorizer.TypeCluster: "kafka-cluster", authorizer.TypeDelegationToken: "*", authorizer.TypeUser: "User:owner",
	}
	if name, ok := literals[t]; ok {
		acl.ResourceName, acl.ResourcePatternType = name, kmsg.ACLResourcePatternTypeLiteral
	}
	switch modifier {
	case "deny.":
		acl.PermissionType = kmsg.ACLPermissionTypeDeny
	case "otherhost.":
		acl.Host = "192.0.2.1"
	case "thishost.":
		acl.Host = "127.0.0.1"
	}
	return acl
}

// userRequests returns the requests that create the ACLs and the credentials of all users.
func userRequests() ([]kmsg.Request, error) {
	salt := []byte("salt of the comparison")
	salted, err := pbkdf2.Key(sha512.New, userPassword, salt, scramIterations, sha512.Size)
	acls, credentials := &kmsg.CreateACLsRequest{Version: 3}, &kmsg.AlterUserSCRAMCredentialsRequest{}
	for _, user := range Users() {
		if user != superUser {
			acls.Creations = append(acls.Creations, aclsOf(user)...)
			credentials.Upsertions = append(credentials.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				Name: user, Mechanism: 2, Iterations: scramIterations, Salt: salt, SaltedPassword: salted,
			})
		}
	}
	return []kmsg.Request{acls, credentials}, err
}

// logIn authenticates a connection with SCRAM-SHA-512.
func logIn(ctx context.Context, conn *wire.Conn, user, password string) error {
	mechanism := scramclient.Auth{User: user, Pass: password}.AsSha512Mechanism()
	if _, err := conn.Request(ctx, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}); err != nil {
		return err
	}
	session, message, err := mechanism.Authenticate(ctx, "")
	for done := false; !done && err == nil; {
		var resp *kmsg.SASLAuthenticateResponse
		resp, err = (&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}).RequestWith(ctx, conn)
		if err != nil {
			return err
		}
		if resp.ErrorCode != 0 {
			return fmt.Errorf("log in as %s: %w", user, kerr.ErrorForCode(resp.ErrorCode))
		}
		done, message, err = session.Challenge(resp.SASLAuthBytes)
	}
	return err
}
