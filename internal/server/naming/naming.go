package naming

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"dmalloc/message"
)

// Cluster is what the steps need from a client. client.Heap implements it.
type Cluster interface {
	// Forward sends m to the leader of a company. It keeps the client ID and sequence number, if m has them.
	Forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error)
	// EndedNames returns those of the names in d whose tags have ended. With an error, the result may be incomplete.
	EndedNames(ctx context.Context, d *message.Directory, names []message.Name) ([]message.Name, error)
}

// Complete asks the directory for the name of a pending allocation, and confirms or rejects the allocation accordingly. The caller
// has seen it pending in the given generation of its company.
func Complete(ctx context.Context, c Cluster, n message.Name, generation uint64) error {
	claim := entryMessage(message.NameSet, n, generation)
	id := sha256.Sum256(fmt.Appendf(nil, "name %s %d %d", n.Address, generation, n.Tag))
	claim.Client, claim.Seq, claim.Low = message.ClientID(id[:len(claim.Client)]), 1, 1 // NAMING1
	decision, err := c.Forward(ctx, 0, claim)
	if err != nil {
		return err
	}
	if decision.Status == message.Stale {
		return decision.Err()
	}
	m := message.New(message.TAG)
	m.Value, m.Address, m.Token, m.Status, m.Text = message.TagDecide, n.Address, n.Tag, decision.Status, decision.Text
	home, _ := n.Address.Company()
	return send(ctx, c, home, m)
}

// Prepare returns the message that the directory must log for a NAME request. It purges the ended entries that would be in the
// request's way, and adds the allocation's tag.
func Prepare(ctx context.Context, c Cluster, d *message.Directory, m *message.Message) (*message.Message, error) {
	var n message.Name
	if json.Unmarshal(m.Data, &n) != nil || message.CheckName(n.Name) != nil {
		return m, nil // the directory refuses it
	}
	if m.Value == message.NameRemove {
		// Ignore a failure: a name must remain removable while its company is down.
		_ = Purge(ctx, c, d, func(e message.Name) bool { return e.Name == n.Name })
		return m, nil
	}
	prepared := *m
	if n.Tag == 0 {
		a, err := issue(ctx, c, d, n.Address)
		if err != nil {
			return nil, err
		}
		// A refusal is logged as well, so that a repeated request gets its first answer.
		n.Tag, prepared.Status, prepared.Text = a.Token, a.Status, a.Text
		prepared.Data, prepared.Length = message.JSON(n), message.GenerationOf(a.Index)
	}
	// Skip the request's own entry: waiting for its tag would wait for this very request.
	return &prepared, Purge(ctx, c, d, func(e message.Name) bool { return e != n && (e.Name == n.Name || e.Address == n.Address) })
}

// Purge removes the selected entries of d whose tags have ended (NAMING2).
func Purge(ctx context.Context, c Cluster, d *message.Directory, selected func(message.Name) bool) error {
	var names []message.Name
	for _, n := range d.Names {
		if selected(n) {
			names = append(names, n)
		}
	}
	ended, unknown := c.EndedNames(ctx, d, names)
	for _, n := range ended {
		home, _ := n.Address.Company()
		if err := send(ctx, c, 0, entryMessage(message.NamePurge, n, d.Company(home).Generation)); err != nil {
			return err
		}
	}
	return unknown
}

// Adopt ties an entry from format 5 to its allocation with a tag, or purges the entry if the allocation does not exist. The
// company's leader must not free the allocation before Adopt has succeeded.
func Adopt(ctx context.Context, c Cluster, d *message.Directory, n message.Name) error {
	a, err := issue(ctx, c, d, n.Address)
	if err != nil {
		return err
	}
	step := uint64(message.NameAdopt)
	if n.Tag = a.Token; a.Status != message.Done {
		step = message.NamePurge
	}
	return send(ctx, c, 0, entryMessage(step, n, message.GenerationOf(a.Index)))
}

// issue asks for the tag of the allocation at an address. The answer is a refusal if no allocation starts there.
func issue(ctx context.Context, c Cluster, d *message.Directory, at message.Addr) (*message.Message, error) {
	m := message.New(message.TAG)
	m.Value, m.Address = message.TagIssue, at
	home, ok := at.Company()
	if !ok || d.Company(home) == nil {
		return m.Answer(message.NotAllocated, fmt.Sprintf("%s is not in the heap; run `t` to list the allocations", at)), nil
	}
	a, err := c.Forward(ctx, home, m)
	if err == nil && a.Status != message.NotAllocated && a.Status != message.InvalidArgument {
		err = a.Err()
	}
	return a, err
}

func entryMessage(step uint64, n message.Name, generation uint64) *message.Message {
	m := message.New(message.NAME)
	m.Value, m.Data, m.Length = step, message.JSON(n), generation // NAMING3
	return m
}

func send(ctx context.Context, c Cluster, company message.CompanyID, m *message.Message) error {
	a, err := c.Forward(ctx, company, m)
	if err != nil {
		return err
	}
	return a.Err()
}
