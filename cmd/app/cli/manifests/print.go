package manifests

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
)

// unlistedShown limits the unlisted objects in the default table.
const unlistedShown = 50

func printPlan(stdout, stderr io.Writer, format output.Format, p *plan.Plan) error {
	var table output.Rows
	for _, s := range p.Steps {
		addStep(&table, s)
		if a, ok := s.Object.(fsm.ACL); ok && s.At != "" {
			session.WarnOfPrincipalType(stderr, a.Principal)
		} else if id, ok := s.Object.(fsm.ScramID); ok && id.Mechanism == fsm.ScramSHA512 {
			session.WarnOfUserPrefix(stderr, id.User)
		}
	}
	for _, s := range p.Skipped {
		table.Add("skip", s.Name)
		table.Note(s.Reason)
		table.Note(authorText(s.Changes[0].Author))
		if s.Next != "" {
			table.Note("next: " + s.Next)
		}
	}
	for _, name := range p.Mirrored {
		table.Add("keep", name+" (mirrored; the file applies after `skiff mirror promote`)")
	}
	for i, name := range p.Unlisted {
		if i == unlistedShown && format == output.Table {
			table.Add("keep", fmt.Sprintf("%d more that are not listed; -o wide names them", len(p.Unlisted)-i))
			break
		}
		table.Add("keep", name+" (not listed)")
	}
	if p.Prunable > 0 {
		table.Add("keep", human.Count(p.Prunable, "unlisted object")+" that --prune would remove")
	}
	if format.IsTable() && len(table.Lines) == 0 {
		return nil
	}
	return output.Print(stdout, format, p, table)
}

// verbs has the first word of a step's line.
var verbs = map[plan.Action]string{
	plan.Create: "create", plan.Undelete: "undelete", plan.Delete: "delete", plan.SetPassword: "set",
	plan.AddAllow: "add", plan.AddDeny: "add", plan.RemoveAllow: "remove", plan.RemoveDeny: "remove",
}

func verbOf(s *plan.Step) string { return cmp.Or(verbs[s.Action], "change") }

func addStep(table *output.Rows, s *plan.Step) {
	table.Add(verbOf(s), s.Name)
	for _, c := range s.Changes {
		switch {
		case c.Key == plan.KeyState:
		case c.Old == nil && c.New == nil:
			table.Note(c.Key + ": the default has changed since that moment")
		case s.Action == plan.Create:
			table.Note(c.Key + ": " + valueText(c.New))
		default:
			table.Note(c.Key + ": " + valueText(c.Old) + " -> " + valueText(c.New))
		}
		if c.Warning != "" {
			table.Note("warning: " + c.Warning)
		}
		if c.Risk != "" {
			table.Note("needs a confirmation: " + riskText(c))
		}
		table.Note(authorText(c.Author))
	}
}

func valueText(value *string) string {
	if value == nil {
		return "not set"
	}
	return cmp.Or(*value, `""`)
}

func riskText(c *plan.Change) string {
	switch {
	case c.Loss == nil:
		return c.Risk
	case c.Loss.RecordsMax == nil:
		return c.Risk + "; the number of records that it can remove is unknown"
	}
	return c.Risk + "; it can remove at most " + human.Count(*c.Loss.RecordsMax, "record")
}

func authorText(a *plan.Author) string {
	if a == nil {
		return ""
	}
	who := strings.TrimSuffix(a.Principal+" from "+a.Address, " from ")
	return fmt.Sprintf("last changed by %s at %s (metadata offset %d)", who, a.Time, a.MetadataOffset)
}
