package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// CanSetReplicas returns an error if the cluster's data format does not support REPLICAS.
func CanSetReplicas(d *message.Directory) error {
	return errorOf(lacks(d, "changing the number of replicas", message.ReplicasFormat))
}

// setReplicas applies REPLICAS. It only sets the targets, toward which the planner then moves.
func setReplicas(d *message.Directory, owners, registers uint64, needs []byte) company.Result {
	inRange := min(owners, registers) >= 1 && max(owners, registers) <= message.MaxReplicas
	suitsSigned := registers == signed.MinReplicas || registers == signed.MaxReplicas
	if !inRange || (d.Settings.Signed && !suitsSigned) {
		return refuse(message.InvalidArgument, "the cluster cannot have %d replicas per company and %d per register", owners, registers)
	}
	d.Replicas = int(owners)
	d.RegisterReplicas = int(registers)
	return setNeeds(d, needs)
}

// beginLayoutChange applies REGLAYOUT. It starts a reconfiguration like any other, but with the same members on both sides.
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

// finishLayoutChange installs the next layout, if there is one. Signed registers keep the old one if their certificates depend on it.
func finishLayoutChange(d *message.Directory) {
	r := &d.Registers
	old, next := r.Layout(), r.Target()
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

// useRegisters applies REGUSE. Every replica of the first write sends it, so all but one are refused.
func useRegisters(d *message.Directory) company.Result {
	if !d.RegistersUnused() {
		return refuse(message.Stale, "the use of registers is already recorded")
	}
	d.RegistersUsed = true
	return company.Result{}
}
