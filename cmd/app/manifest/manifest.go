// Package manifest is the file format of `skiff export` and `skiff apply`. A [Manifest] holds what people set in a
// cluster: topics, configs, ACLs, quotas and the names of users.
//
// [Load] reads files, [State.Export] makes a manifest of a cluster, and [Manifest.Marshal] writes it. Package plan
// compares a manifest with a [State]. Package remote reads that state, and carries out the plan.
// docs/internals/design/tools.md#metadata-as-code explains the rules.
package manifest

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Manifest is the content of one or more files.
type Manifest struct {
	// Kinds are the sections that any file has, also as an empty list.
	Kinds []Kind
	// Scopes has the scope of each file. Unscoped is the start of the first file without one, or empty.
	Scopes   []Scope
	Unscoped Position
	// AsOf is the metadata offset of an export of the past, and nil otherwise.
	AsOf *int64
	// Undo is set if any file is from such an export, and OnlyUndo if all are.
	Undo, OnlyUndo bool

	Topics map[string]Topic
	// Configs has an element for each listed topic, group and broker, and for the cluster if it is listed.
	Configs map[fsm.ConfigResource]map[string]string
	// ACLs have no ids.
	ACLs   map[fsm.ACL]bool
	Quotas map[fsm.QuotaEntity]map[string]float64
	Users  map[UserName]User

	// At says where an object is listed. Its keys are those of Configs, ACLs, Quotas and Users.
	At map[fmt.Stringer]Position
	// Omitted names what an export has left out. Outside names what a file lists beyond its own scope.
	Omitted, Outside []string
}

// Position is a place in a file, such as "teams/a.yaml:12".
type Position string

// Topic is a listed topic.
type Topic struct {
	// ID is zero unless the entry is from an export of the past.
	ID fsm.UUID
	// Partitions and ReplicationFactor are 0 if they are not listed. A new topic then gets the cluster's defaults.
	Partitions, ReplicationFactor int32
	// Absent means that the topic must be deleted.
	Absent bool
}

// UserName is the name of a SCRAM user, without "User:".
type UserName string

// String returns for example "user alice".
func (n UserName) String() string { return "user " + string(n) }

// User is a listed user.
type User struct {
	// Mechanism is 0 for both.
	Mechanism fsm.ScramMechanism
	// PasswordFile is a path, and PasswordEnv the name of a variable. At most one is set.
	PasswordFile, PasswordEnv string
}

// HasPassword reports whether the entry says where its password is.
func (u User) HasPassword() bool { return u.PasswordFile != "" || u.PasswordEnv != "" }

func newManifest() *Manifest {
	return &Manifest{
		Topics: map[string]Topic{}, Configs: map[fsm.ConfigResource]map[string]string{}, ACLs: map[fsm.ACL]bool{},
		Quotas: map[fsm.QuotaEntity]map[string]float64{}, Users: map[UserName]User{}, At: map[fmt.Stringer]Position{},
	}
}

// Covers reports whether an object lies wholly in the scope of one file. See [Scope.Covers].
func (m *Manifest) Covers(object fmt.Stringer) bool {
	return slices.ContainsFunc(m.Scopes, func(s Scope) bool { return s.Covers(object) })
}

// ofMoves reports whether a move of replicas sets and removes a config. A file would undo that while the move runs.
func ofMoves(key string) bool {
	return slices.Contains([]string{
		topicconfig.LeaderThrottledReplicas, topicconfig.FollowerThrottledReplicas, topicconfig.LeaderThrottledRate,
		topicconfig.FollowerThrottledRate, topicconfig.TargetReplicas,
	}, key)
}

// CheckConfig returns why a config cannot be in a manifest, or nil. Export omits such a config, and apply keeps it.
func CheckConfig(r fsm.ConfigResource, key, value string) error {
	if ofMoves(key) {
		return fmt.Errorf("%s belongs to moves of replicas, so apply leaves it alone; remove it from the file", key)
	}
	return topicconfig.SchemaOf(r).Validate(key, value)
}
