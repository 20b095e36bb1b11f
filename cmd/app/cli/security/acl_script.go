package security

import (
	"context"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ACLs are the ACLs that the flags of kafka-acls.sh describe. The image's script of that name uses them.
type ACLs struct{ flags kafkaACLFlags }

// NewACLs adds the flags to a set.
func NewACLs(flags *pflag.FlagSet) *ACLs {
	a := &ACLs{}
	a.flags.add(flags)
	return a
}

// Add creates the ACLs and returns them. As in Kafka, the default operation is All.
func (a *ACLs) Add(ctx context.Context, cl *kgo.Client) ([]*metadatav1.AccessControlEntry, error) {
	entries, err := expandACLs(&a.flags, aclFlags{operations: []string{"all"}}, (*aclFlags).entries)
	if err != nil {
		return nil, err
	}
	resp, err := session.ViaBroker{Client: cl}.CreateAcls(ctx, &controllerv1.CreateAclsRequest{Entries: entries})
	if err != nil {
		return nil, err
	}
	var out session.Outcome
	for i, r := range resp.GetResults() {
		out.Items = append(out.Items, session.Item(aclText(entries[i]), r.GetError()))
	}
	return entries, out.Failed("add ACLs")
}

// List returns the existing ACLs that match.
func (a *ACLs) List(ctx context.Context, cl *kgo.Client) (entries []*metadatav1.AccessControlEntry, _ error) {
	filters, err := expandACLs(&a.flags, aclFlags{}, (*aclFlags).filters)
	for i := 0; err == nil && i < len(filters); i++ {
		var resp *controllerv1.ListAclsResponse
		resp, err = session.ViaBroker{Client: cl}.ListAcls(ctx, &controllerv1.ListAclsRequest{Filter: filters[i]})
		entries = append(entries, resp.GetEntries()...)
	}
	return entries, err
}

// Remove deletes the ACLs that match.
func (a *ACLs) Remove(ctx context.Context, cl *kgo.Client) error {
	filters, err := a.flags.removals()
	if err != nil {
		return err
	}
	out, err := removeACLs(ctx, session.ViaBroker{Client: cl}, filters, false)
	if err != nil {
		return err
	}
	return out.Failed("remove ACLs")
}
