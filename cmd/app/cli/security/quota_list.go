package security

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

func quotaList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list [" + quotaClients + "]", Short: "List client quotas",
		Example: "  skiff quota list\n  skiff quota list user alice\n  skiff quota list default-client-id --as-of 1h",
		Args: func(_ *cobra.Command, args []string) error {
			target, err := parseQuotaTarget(args)
			if err == nil && len(target.rest) > 0 {
				err = exit.Usage("write "+quotaClients, "unknown quota entity type %q", target.rest[0])
			}
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			target, err := parseQuotaTarget(args)
			if err != nil {
				return err
			}
			img, err := s.Image(cmd)
			if err != nil {
				return err
			}
			list := []inspect.Quota{}
			table := output.Rows{Head: []string{"key", "value", "clients"}}
			for q := range img.Quotas() {
				if !target.covers(q.Entity) {
					continue
				}
				list = append(list, inspect.QuotaOf(q))
				table.Add(q.Key, strconv.FormatFloat(q.Value, 'f', -1, 64), q.Entity)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

// covers reports whether the entity matches every component of the target.
func (t quotaTarget) covers(e fsm.QuotaEntity) bool {
	for _, p := range []struct{ wanted, is fsm.QuotaPart }{{t.entity.User, e.User}, {t.entity.ClientID, e.ClientID}, {t.entity.IP, e.IP}} {
		if p.wanted.Given && p.wanted != p.is {
			return false
		}
	}
	return true
}
