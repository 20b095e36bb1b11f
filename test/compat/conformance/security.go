package conformance

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// security sends ACL, SCRAM and token requests to a cluster without an authorizer or SASL.
func security() []Step {
	return []Step{
		fixed("describe ACLs", describeACLs("placed")),
		fixed("create ACLs", createACL("placed")),
		fixed("delete ACLs", deleteACLs("placed")),
		fixed("describe SCRAM credentials when there are none", describeScrams()),
		fixed("set a SCRAM credential", alterScrams(nil, scram("ann", 1, 4096))),
		fixed("set a SCRAM credential by both mechanisms", alterScrams(nil, scram("bob", 1, 4096), scram("bob", 2, 16384))),
		fixed("see the SCRAM credentials", describeScrams()),
		fixed("see one user's SCRAM credentials", describeScrams("bob")),
		fixed("see an unknown user's SCRAM credentials", describeScrams("bob", "nobody")),
		fixed("see a user's SCRAM credentials twice in a request", describeScrams("bob", "bob", "ann")),
		fixed("set a SCRAM credential of too few iterations", alterScrams(nil, scram("carl", 1, 4095))),
		fixed("set a SCRAM credential of too many iterations", alterScrams(nil, scram("carl", 1, 16385))),
		fixed("set a SCRAM credential by an unknown mechanism", alterScrams(nil, scram("carl", 7, 4096))),
		fixed("set a SCRAM credential of no user", alterScrams(nil, scram("", 1, 4096))),
		fixed("set a SCRAM credential twice in a request", alterScrams(nil, scram("carl", 1, 4096), scram("carl", 1, 8192))),
		fixed("set one SCRAM credential and fail at another of a user",
			alterScrams(nil, scram("dora", 1, 4096), scram("dora", 2, 1))),
		fixed("set a SCRAM credential among bad ones", alterScrams(nil, scram("emma", 1, 4096), scram("fay", 1, 1))),
		fixed("remove a SCRAM credential that is not there",
			alterScrams([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{unscram("nobody", 1)})),
		fixed("remove a SCRAM credential by an unknown mechanism",
			alterScrams([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{unscram("ann", 0)})),
		fixed("remove and set a SCRAM credential in a request",
			alterScrams([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{unscram("ann", 1)}, scram("ann", 1, 8192))),
		fixed("remove one SCRAM credential of a user and set another",
			alterScrams([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{unscram("ann", 1)}, scram("ann", 2, 8192))),
		fixed("alter no SCRAM credential", alterScrams(nil)),
		fixed("see what the SCRAM credentials are", describeScrams()),
		fixed("remove SCRAM credentials",
			alterScrams([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{unscram("ann", 1), unscram("emma", 1)})),
		fixed("create a delegation token", kmsg.NewPtrCreateDelegationTokenRequest()),
		fixed("renew a delegation token", renewToken()),
		fixed("expire a delegation token", expireToken()),
		fixed("describe delegation tokens", kmsg.NewPtrDescribeDelegationTokenRequest()),
	}
}

// mutationQuota exhausts a partition quota with one topic, so that the next is refused. The client id is "kgo".
func mutationQuota() []Step {
	return []Step{
		fixed("set a quota of partitions", quota(false, "client-id", "kgo", "controller_mutation_rate", 1)),
		fixed("create more than the quota of partitions", create(false, topic("spent", 12, 1), topic("over", 1, 1))),
		fixed("remove the quota of partitions", noQuota("client-id", "kgo", "controller_mutation_rate")),
		fixed("see what the quota did not let through", metadata("over")),
		fixed("delete what the quota let through", remove("spent")),
	}
}

func noQuota(kind, name, key string) kmsg.Request {
	r := quota(false, kind, name, key, 0).(*kmsg.AlterClientQuotasRequest)
	r.Entries[0].Ops[0].Remove = true
	return r
}

func describeACLs(topic string) kmsg.Request {
	r := kmsg.NewPtrDescribeACLsRequest()
	r.ResourceType, r.ResourceName, r.ResourcePatternType = kmsg.ACLResourceTypeTopic, &topic, kmsg.ACLResourcePatternTypeAny
	r.Operation, r.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	return r
}

func createACL(topic string) kmsg.Request {
	r := kmsg.NewPtrCreateACLsRequest()
	c := kmsg.NewCreateACLsRequestCreation()
	c.ResourceType, c.ResourceName, c.ResourcePatternType = kmsg.ACLResourceTypeTopic, topic, kmsg.ACLResourcePatternTypeLiteral
	c.Principal, c.Host, c.Operation, c.PermissionType = "User:ann", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
	r.Creations = append(r.Creations, c)
	return r
}

func deleteACLs(topic string) kmsg.Request {
	r := kmsg.NewPtrDeleteACLsRequest()
	f := kmsg.NewDeleteACLsRequestFilter()
	f.ResourceType, f.ResourceName, f.ResourcePatternType = kmsg.ACLResourceTypeTopic, &topic, kmsg.ACLResourcePatternTypeLiteral
	f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	r.Filters = append(r.Filters, f)
	return r
}

func describeScrams(users ...string) kmsg.Request {
	r := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range users {
		u := kmsg.NewDescribeUserSCRAMCredentialsRequestUser()
		u.Name = name
		r.Users = append(r.Users, u)
	}
	return r
}

func alterScrams(
	remove []kmsg.AlterUserSCRAMCredentialsRequestDeletion, set ...kmsg.AlterUserSCRAMCredentialsRequestUpsertion,
) kmsg.Request {
	r := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	r.Deletions, r.Upsertions = remove, set
	return r
}

func scram(user string, mechanism int8, iterations int32) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = user, mechanism, iterations, []byte("salt"), []byte("salted password")
	return u
}

func unscram(user string, mechanism int8) kmsg.AlterUserSCRAMCredentialsRequestDeletion {
	d := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
	d.Name, d.Mechanism = user, mechanism
	return d
}

func renewToken() kmsg.Request {
	r := kmsg.NewPtrRenewDelegationTokenRequest()
	r.HMAC = []byte("hmac")
	return r
}

func expireToken() kmsg.Request {
	r := kmsg.NewPtrExpireDelegationTokenRequest()
	r.HMAC = []byte("hmac")
	return r
}
