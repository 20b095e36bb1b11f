// Package authorizer decides whether the ACLs of an image allow an operation. It is pure.
//
// The rules are those of Kafka's StandardAuthorizer (KIP-801):
//
//  1. An ACL covers a resource of its type if it has the same name, the literal name "*", or a prefix of the name.
//  2. It matches a client if its principal is the client's or "User:*", and its host is "*", the client's address, or a
//     range with that address.
//  3. Allowing Read, Write, Delete or Alter also allows Describe. Allowing AlterConfigs also allows DescribeConfigs.
//     Denying an operation denies no other.
//  4. One matching Deny wins over every Allow.
//
// Super users, the default for resources without ACLs and the audit log are in package fsm/access.
package authorizer
