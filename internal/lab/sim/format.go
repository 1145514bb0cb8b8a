package sim

import (
	"math/rand/v2"

	"dmalloc/internal/core/directory"
)

// upgradeSpread is how much later than the first node the others may hear of an upgrade.
const upgradeSpread = 100

// chooseFormat has half of all seeds run in the latest format, a quarter in format 5, and a quarter upgrade while they run. It
// has its own dice, so that the rest of the cast does not depend on it.
func (w *world) chooseFormat() {
	d := rand.New(rand.NewPCG(w.cfg.Seed, 0xf06a))
	switch d.IntN(4) {
	case 0:
		w.upgradeAt = 1 << 60
	case 1:
		w.upgradeAt = 200 + d.Int64N(1000)
	default:
		w.upgradeAt = -upgradeSpread
	}
}

// format is the cluster format that an owner records in its entries; 0 stands for format 5. Nodes hear of an upgrade at different
// times, so an entry of the old format can follow one of the new.
func (o *owner) format() int {
	w := o.g.w
	if w.now < w.upgradeAt+int64(o.n.id)*37%upgradeSpread {
		w.count(statOldFormat)
		return 0
	}
	w.count(statLatestFormat)
	return directory.Latest
}
