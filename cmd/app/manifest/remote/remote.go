// Package remote connects a manifest to a running cluster: it reads the state, completes a plan, and sends its steps.
//
// It uses the quorum if the [inspect.Cluster] has its addresses, and a broker otherwise. Both check the caller's rights
// as for any other command. The cluster's timeout applies to each request.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Remote is one run of export or apply. It is not safe for concurrent use.
type Remote struct {
	Cluster *inspect.Cluster
	// Warn receives each warning.
	Warn func(text string)
	// Progress receives the number of finished steps. phase says what happens to them.
	Progress func(phase string, done, total int)
	// Context returns the context of a new request to the controller.
	Context func(kind string) *controllerv1.RequestContext
	// Salt returns a credential like the given one, with the user's password.
	Salt func(manifest.User, *controllerv1.ScramUpsertion) (*controllerv1.ScramUpsertion, error)

	// image is the metadata of the last read from the quorum, and state the result of the last read.
	image *fsm.Image
	state *manifest.State
	// unrestricted is set if the quorum has treated the caller as a super user.
	unrestricted bool
	// rights are the caller's, according to a broker.
	rights brokerRights
}

// query says what to read. For a broker, that decides which rights the caller needs.
type query struct {
	// Manifest has the kinds, the scopes and the listed objects. In an export it lists none.
	*manifest.Manifest
	export, prune bool
	asOf          string
}

// needs reports whether the configs of a resource must be read.
func (q query) needs(r fsm.ConfigResource) bool {
	_, listed := q.Configs[r]
	if manifest.KindOf(r) == manifest.Topics && !q.export {
		return listed && !q.Topics[r.Name].Absent
	}
	return listed || (q.export || q.prune) && q.Covers(r)
}

// unsupportedKind is returned when the brokers cannot list a kind for any caller.
type unsupportedKind struct{ kind, why string }

func (e unsupportedKind) Error() string { return fmt.Sprintf("cannot list the %s: %s", e.kind, e.why) }

func (r *Remote) read(ctx context.Context, q query) error {
	r.state = manifest.NewState()
	if r.Cluster.HasQuorum() {
		return r.readQuorum(ctx, q)
	}
	return r.readBrokers(ctx, q)
}

// Export returns the manifest of a scope, now or at the moment asOf. If lenient is set, it takes a kind out of the
// scope that the brokers cannot list, such as ACLs without an authorizer. A denial is always an error.
func (r *Remote) Export(
	ctx context.Context, scope manifest.Scope, asOf string, lenient bool,
) (*manifest.Manifest, error) {
	empty := &manifest.Manifest{Kinds: scope.Kinds, Scopes: []manifest.Scope{scope}}
	err := r.read(ctx, query{Manifest: empty, export: true, asOf: asOf})
	if missing, ok := errors.AsType[unsupportedKind](err); ok && lenient {
		r.Warn(fmt.Sprintf("the scope of this export lacks a kind: %v", missing))
		scope.Kinds = without(scope.Kinds, missing.kind)
		return r.Export(ctx, scope, asOf, lenient)
	} else if err != nil {
		return nil, err
	}
	if asOf == "" {
		return r.state.Export(scope, nil), nil
	}
	return r.state.Export(scope, new(r.image.AppliedOffset())), nil
}

// Options configure [Remote.Plan].
type Options struct {
	Prune, SetPasswords bool
	// Check only compares, and finds the authors of the differences. It needs no right to change anything.
	Check bool
	// Spare has ACLs that Prune keeps. With SpareOwn it also keeps the caller's, instead of failing.
	Spare    map[fsm.ACL]bool
	SpareOwn bool
}

// Plan reads the cluster and returns the steps, after a dry run of each. If the cluster would refuse a step, Plan
// fails. In an undo it skips that step instead.
func (r *Remote) Plan(ctx context.Context, m *manifest.Manifest, o Options) (*plan.Plan, error) {
	if o.Prune && m.Unscoped != "" {
		return nil, exit.Usage("begin it with `scope: {kinds: [topics, acls], prefix: team-a.}`, or leave out --prune",
			"%s: --prune needs a scope in each file, which says what it may remove; nothing was changed", m.Unscoped)
	}
	if err := r.read(ctx, query{Manifest: m, prune: o.Prune}); err != nil {
		return nil, err
	}
	options := plan.Options{
		Prune: o.Prune, SetPasswords: o.SetPasswords, Lenient: o.Check || m.OnlyUndo,
		Refused: map[plan.StepID]plan.Refusal{}, Defaults: r.defaults(ctx), Spare: o.Spare,
	}
	if o.SpareOwn { // the caller may be a super user of the quorum, and need ACLs under another name at the brokers
		options.SparedPrincipals = slices.Concat(r.callerAt(false).Principals, cmp.Or(r.caller(), &plan.Caller{}).Principals)
	}
	var p *plan.Plan
	var err error
	if !o.Check {
		p, err = r.validPlan(ctx, m, options)
	} else if p, err = plan.Build(m, r.state, options); err == nil {
		r.findAuthors(ctx, p)
	}
	if err == nil {
		r.countRecords(ctx, p)
	}
	return p, err
}

// validPlan plans again after a refusal, because a skipped step can make another one a risk.
func (r *Remote) validPlan(ctx context.Context, m *manifest.Manifest, o plan.Options) (*plan.Plan, error) {
	o.Caller = r.caller()
	if err := r.tryUndeletes(ctx, m, o.Refused); err != nil {
		return nil, err
	}
	o.Past = r.pastDefaults(ctx, m)
	for {
		p, err := plan.Build(m, r.state, o)
		if err != nil {
			return nil, err
		}
		if err := r.saltPasswords(m, p); err != nil {
			return nil, err
		}
		refused, err := r.validate(ctx, p)
		switch {
		case err != nil:
			return nil, err
		case len(refused) == 0:
			return p, nil
		case !o.Lenient:
			return nil, failure(refused, "nothing was changed")
		}
		for _, f := range refused {
			o.Refused[f.step.StepID] = plan.Refusal{Reason: f.err.GetMessage(), Next: advice.ForCode(f.err.GetCode())}
		}
	}
}

func (r *Remote) saltPasswords(m *manifest.Manifest, p *plan.Plan) error {
	for _, s := range p.Steps {
		if item, ok := s.Items[0].(*controllerv1.ScramUpsertion); ok {
			credential, err := r.Salt(m.Users[manifest.UserName(item.GetName())], item)
			if err != nil {
				return exit.Usage("supply the password, or remove its key from the file",
					"%s: user %s: %w; nothing was changed", s.At, item.GetName(), err)
			}
			s.Items[0] = credential
		}
	}
	return nil
}

// timed returns the context of one request.
func (r *Remote) timed(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, r.Cluster.Config().Timeout)
}

// withAdmin calls do for one request to the brokers.
func (r *Remote) withAdmin(ctx context.Context, do func(context.Context, *inspect.Admin) error) error {
	ctx, cancel := r.timed(ctx)
	defer cancel()
	warnings, err := r.Cluster.WithAdminAt(ctx, r.image, do)
	for _, text := range warnings {
		r.Warn(text)
	}
	return err
}

// Request sends one request to the brokers. It implements [kmsg.Requestor].
func (r *Remote) Request(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	err = r.withAdmin(ctx, func(ctx context.Context, a *inspect.Admin) error {
		resp, err = a.Kafka.Request(ctx, req)
		return err
	})
	return resp, err
}
