package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// setReplicas applies REPLICAS, which sets the number of replicas for each company (owners) and for each register (registers).
// It only sets the targets, toward which the planner then moves. needs is the data of a NEEDS, which is applied with it.
func setReplicas(d *message.Directory, owners, registers uint64, needs []byte) company.Result {
	inRange := min(owners, registers) >= 1 && max(owners, registers) <= message.MaxReplicas
	suitsSigned := registers == signed.MinReplicas || registers == signed.MaxReplicas // signed registers allow only these two
	if !inRange || (d.Settings.Signed && !suitsSigned) {
		return refuse(message.InvalidArgument, "the cluster cannot have %d replicas per company and %d per register", owners, registers)
	}
	d.Replicas = int(owners)
	d.RegisterReplicas = int(registers)
	return setNeeds(d, needs)
}

// beginLayoutChange applies REGLAYOUT. A layout has the number of replicas for each register, and the zones and hosts by which
// they are spread. Changing it is a reconfiguration like any other, but with the same members on both sides. epoch is the
// directory's epoch for which the change was planned.
func beginLayoutChange(d *message.Directory, data []byte, epoch uint64) company.Result {
	r := &d.Registers
	if epoch != d.Epoch || len(r.Next) > 0 {
		return refuse(message.Stale, "the directory changed from epoch %d to %d after this register move was planned; plan it again", epoch, d.Epoch) // DIRECTORY6
	}

	r.Epoch++
	r.Next = slices.Clone(r.Members)
	r.NextLayout = new(message.RegisterLayout)
	if json.Unmarshal(data, r.NextLayout) != nil || r.Check() != nil {
		return refuse(message.InvalidArgument, "invalid layout of the registers")
	}
	return company.Result{}
}

// finishLayoutChange installs the next layout, if there is one. A signed value is valid if the replicas of its time have signed
// it. So if the layouts differ for any signer, the old one is kept in Former, for checking older values.
func finishLayoutChange(d *message.Directory) {
	r := &d.Registers
	old, next := r.Layout(), r.Target() // the present layout, and the one that the change leads to
	// A signer is a node that is or was a member of signed registers, and its site is its zone and host.
	differs := func(s message.Signer) bool {
		return old.Replicas != next.Replicas || old.Site(s.Node) != next.Site(s.Node)
	}
	if slices.ContainsFunc(d.Signers, differs) {
		old.Until = r.Epoch
		r.Former = append(slices.Clip(r.Former), old)
	}
	r.Replicas = next.Replicas
	r.Sites = next.Sites
	r.NextLayout = nil
}

// useRegisters applies REGUSE, which records that a register has been written for the first time. Every replica that gets that
// write sends REGUSE, so all but the first are refused.
func useRegisters(d *message.Directory) company.Result {
	if !rulesFor(d).registerUse || d.RegistersUsed {
		return refuse(message.Stale, "the use of registers is already recorded")
	}
	d.RegistersUsed = true
	return company.Result{}
}
