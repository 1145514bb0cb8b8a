package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

// With signed registers, the replicas and the writers sign what they send. This file records their public keys: those of the
// members in Directory.Signers, and those of the writers in Directory.Writers. A writer whose ShutOut is set is banned.

// maxWriterName limits the length of a writer's name, in bytes.
const maxWriterName = 64

// signer returns the entry of a member in d.Signers, adding it if necessary.
func signer(d *message.Directory, m message.Member) *message.Signer {
	i := slices.IndexFunc(d.Signers, func(s message.Signer) bool { return s.Member == m })
	if i < 0 {
		i = len(d.Signers)
		d.Signers = append(d.Signers, message.Signer{Member: m})
	}
	return &d.Signers[i]
}

// recordKey records the public key of a node that has started. A member's key never changes (DIRECTORY17).
func recordKey(d *message.Directory, n *message.Node) company.Result {
	key, err := translog.PublicOf(n.Signs) // parses the key, which the node has sent as text
	if err != nil {
		return refuse(message.InvalidArgument, "node %s cannot keep signed registers: %v", n.ID, err)
	}
	s := signer(d, message.Member{Node: n.ID, Incarnation: n.Incarnation})
	if s.Key != key && s.Key != (message.PublicKey{}) {
		return refuse(message.Corrupt, "node %s has another key than at its first start, so its signed registers are worth nothing; start it with revive %s --wipe", n.ID, n.ID)
	}
	s.Key = key
	return company.Result{}
}

// recordMembers records the epochs in which register members join and leave (DIRECTORY17).
func recordMembers(d *message.Directory) {
	r := &d.Registers
	for _, m := range r.Members {
		signer(d, m) // only adds the entry if it is missing
	}
	for i := range d.Signers {
		// Epochs alternates between joining and leaving, so append one if the recorded membership is no longer right.
		if s := &d.Signers[i]; s.In(r.Epoch) != slices.Contains(r.Members, s.Member) {
			s.Epochs = append(slices.Clip(s.Epochs), r.Epoch) // Clip, because older directory values share the array
		}
	}
}

// tooFew refuses to put signed registers on fewer nodes than they have replicas, because they would tolerate fewer Byzantine
// replicas than configured.
func tooFew(d *message.Directory, nodes int, advice string) company.Result {
	if r := ring.FullMembers(d); d.Settings.Signed && nodes < r { // r is the number of replicas of a register
		return refuse(message.InvalidArgument, "signed registers need %d nodes, and only %d would keep them; nothing was done; %s", r, nodes, advice)
	}
	return company.Result{}
}

// changeWriter applies REGKEY, whose step registers, unregisters, bans or unbans a writer. A step that has nothing to do
// succeeds.
func changeWriter(d *message.Directory, step uint64, data []byte) company.Result {
	var w message.Writer
	if err := json.Unmarshal(data, &w); err != nil || w.Key == (message.PublicKey{}) || len(w.Name) > maxWriterName {
		return refuse(message.InvalidArgument, "a writer is JSON with a key, and a name of at most %d bytes", maxWriterName)
	}
	if !d.Settings.Signed {
		return refuse(message.Unsupported, "the registers of this cluster are not signed, and have no keys; start one with --registers signed")
	}

	at := slices.IndexFunc(d.Writers, func(x message.Writer) bool { return x.Key == w.Key })
	listed := at >= 0
	banned := listed && d.Writers[at].ShutOut
	switch {
	case step == message.KeyRegister && !listed:
		return listWriter(d, w)
	case step == message.KeyUnregister && listed && !banned: // a banned writer stays listed, because its entry is the ban
		d.Writers = slices.Delete(d.Writers, at, at+1)
	case step == message.KeyBan && !banned:
		if _, bans := countWriters(d); bans >= message.MaxWriters {
			return refuse(message.OutOfMemory, "%d writers are shut out, as many as the directory keeps; `reg admit` one whose process has ended", bans)
		}
		if !listed {
			at = len(d.Writers)
			d.Writers = append(d.Writers, w)
		}
		d.Writers[at].ShutOut = true
		d.Registers.Epoch++ // a replica that has adopted this epoch remembers the ban across restarts (DIRECTORY18)
	case step == message.KeyUnban && listed:
		d.Writers[at].ShutOut = false
	case step > message.KeyUnban:
		return refuse(message.InvalidArgument, "REGKEY has no step %d", step)
	}
	return company.Result{}
}

// listWriter adds a writer's key. A writer is a client or, if its Node is set, a node. A node's key replaces that node's previous
// one, unless that is banned. If the list is full, the oldest client's key is evicted; that client registers it again when it
// next writes.
func listWriter(d *message.Directory, w message.Writer) company.Result {
	sameNode := func(x message.Writer) bool { return w.Node != nil && x.Node != nil && *x.Node == *w.Node }
	if i := slices.IndexFunc(d.Writers, func(x message.Writer) bool { return sameNode(x) && x.ShutOut }); i >= 0 {
		name := d.Writers[i].Key.Writer()
		return refuse(message.Forbidden, "node %s is shut out as writer %.8s; `reg admit %.8s` lets it write again", *w.Node, name, name)
	}

	d.Writers = slices.DeleteFunc(d.Writers, sameNode)
	if allowed, _ := countWriters(d); allowed >= message.MaxWriters {
		i := slices.IndexFunc(d.Writers, func(x message.Writer) bool { return !x.ShutOut && x.Node == nil })
		if i < 0 { // only nodes' keys are left, so evict the oldest of those
			i = slices.IndexFunc(d.Writers, func(x message.Writer) bool { return !x.ShutOut })
		}
		d.Writers = slices.Delete(d.Writers, i, i+1)
	}
	w.ShutOut = false // w comes from the request, and only KeyBan may ban a writer
	d.Writers = append(d.Writers, w)
	return company.Result{}
}

// countWriters counts the listed writers that may write, and those that are banned.
func countWriters(d *message.Directory) (allowed, banned int) {
	for _, w := range d.Writers {
		if w.ShutOut {
			banned++
		}
	}
	return len(d.Writers) - banned, banned
}
