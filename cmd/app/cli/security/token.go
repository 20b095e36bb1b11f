package security

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// TokenCommand returns `skiff token`.
func TokenCommand() *cobra.Command {
	cmd := session.ParentCommand("token", "Manage delegation tokens")
	s := session.New(cmd)
	cmd.AddCommand(tokenCreate(s), tokenList(s), tokenRenew(s), tokenExpire(s))
	return cmd
}

// shownToken is a token in the output. Only create sets HMAC.
type shownToken struct {
	ID        string   `json:"id"`
	Owner     string   `json:"owner"`
	Requester string   `json:"requester"`
	Renewers  []string `json:"renewers"`
	Issued    string   `json:"issued"`
	Expires   string   `json:"expires"`
	AtMost    string   `json:"at_most"`
	HMAC      string   `json:"hmac,omitempty"`
}

func shown(t *metadatav1.DelegationToken) shownToken {
	return shownToken{
		ID: t.GetTokenId(), Owner: t.GetOwner(), Requester: t.GetRequester(), Renewers: append([]string{}, t.GetRenewers()...),
		Issued: instantText(t.GetIssueTimeMs()), Expires: instantText(t.GetExpiryTimeMs()), AtMost: instantText(t.GetMaxTimeMs()),
	}
}

func instantText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func expiryOutcome(id string, ms int64, dryRun *controllerv1.DryRun) session.Outcome {
	return session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("token %s expires at %s", id, instantText(ms)), nil)}, DryRun: dryRun}
}
