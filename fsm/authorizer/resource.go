package authorizer

import "fmt"

// ResourceType is the kind of a resource. The values are those of Kafka's protocol.
type ResourceType int32

// The resource types of Kafka 4.1.
const (
	TypeTopic ResourceType = 2 + iota
	TypeGroup
	TypeCluster
	TypeTransactionalID
	TypeDelegationToken
	TypeUser
)

// resourceTypes has the name of each type, and the operations that Kafka defines for it.
var resourceTypes = [...]struct {
	name       string
	operations Operations
}{
	TypeTopic:           {"Topic", setOf(Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs)},
	TypeGroup:           {"Group", setOf(Read, Delete, Describe, DescribeConfigs, AlterConfigs)},
	TypeCluster:         {"Cluster", setOf(Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite)},
	TypeTransactionalID: {"TransactionalId", setOf(Write, Describe, TwoPhaseCommit)},
	TypeDelegationToken: {"DelegationToken", setOf(Describe)},
	TypeUser:            {"User", setOf(CreateTokens, DescribeTokens)},
}

// known reports whether this build defines the type. An image can have ACLs that a newer build wrote.
func (t ResourceType) known() bool { return t >= TypeTopic && t <= TypeUser }

// String returns Kafka's name of the type, for example "TransactionalId".
func (t ResourceType) String() string {
	if !t.known() {
		return fmt.Sprintf("ResourceType(%d)", int32(t))
	}
	return resourceTypes[t].name
}

// Operations returns the operations that exist for resources of this type.
func (t ResourceType) Operations() Operations {
	if !t.known() {
		return 0
	}
	return resourceTypes[t].operations
}

// Resource is the object of an operation. It need not exist: ACLs refer to names.
type Resource struct {
	Type ResourceType
	Name string
}

// Cluster returns the only resource of TypeCluster.
func Cluster() Resource { return Resource{TypeCluster, "kafka-cluster"} }

// Topic returns the resource of a topic name.
func Topic(name string) Resource { return Resource{TypeTopic, name} }

// Group returns the resource of a group id.
func Group(id string) Resource { return Resource{TypeGroup, id} }

// TransactionalID returns the resource of a transactional id.
func TransactionalID(id string) Resource { return Resource{TypeTransactionalID, id} }

// DelegationToken returns the resource of a token id.
func DelegationToken(id string) Resource { return Resource{TypeDelegationToken, id} }

// User returns the resource of a token owner. The principal includes its type, for example "User:alice".
func User(principal string) Resource { return Resource{TypeUser, principal} }

// String returns the type and the name, for example "Topic:orders".
func (r Resource) String() string { return r.Type.String() + ":" + r.Name }
