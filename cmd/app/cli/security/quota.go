package security

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// quotaClients is the syntax of a quota entity in usage texts.
const quotaClients = "user NAME|client-id NAME|ip ADDRESS"

// QuotaCommand returns `skiff quota`.
func QuotaCommand() *cobra.Command {
	cmd := session.ParentCommand("quota", "List, set and remove client quotas")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(quotaList(s)), quotaChange(s, "set", "KEY=VALUE..."), quotaChange(s, "unset", "KEY..."))
	return cmd
}

// quotaTarget is a parsed quota entity.
type quotaTarget struct {
	entity fsm.QuotaEntity
	// rest holds the arguments after the entity.
	rest []string
}

// parseQuotaTarget parses an entity such as "user alice client-id batch". The parts may come in any order.
func parseQuotaTarget(args []string) (quotaTarget, error) {
	const fix = "write " + quotaClients + ", user NAME client-id NAME, or one of default-user, default-client-id and default-ip"
	var parts []*metadatav1.QuotaEntity
	for len(args) > 0 {
		kind, general := strings.CutPrefix(args[0], "default-")
		if !slices.Contains([]string{"user", "client-id", "ip"}, kind) {
			break
		}
		part := &metadatav1.QuotaEntity{Type: kind}
		if args = args[1:]; !general {
			if len(args) == 0 {
				return quotaTarget{}, exit.Usage(fix, "missing value after %s", kind)
			}
			part.Name, args = proto.String(args[0]), args[1:]
		}
		parts = append(parts, part)
	}
	if len(parts) == 0 {
		return quotaTarget{rest: args}, nil
	}
	entity, err := fsm.QuotaEntityFromProto(parts)
	if err != nil {
		return quotaTarget{}, exit.Usage(fix, "%v", err)
	}
	return quotaTarget{entity: entity, rest: args}, nil
}
