package sim

import (
	"math/rand/v2"

	"dmalloc/message"
)

// upgradeSpread is how much later than the first node the others may learn of an upgrade.
const upgradeSpread = 100

// chooseFormat chooses the data format of the history, by setting the time of the upgrade from format 5 to the latest. Half of all
// seeds run in the latest format, a quarter run in format 5, and a quarter upgrade while they run. The choice has its own
// generator, so that the rest of the scenario does not depend on it.
func (w *world) chooseFormat() {
	rng := rand.New(rand.NewPCG(w.cfg.Seed, 0xf06a))
	switch rng.IntN(4) {
	case 0:
		w.upgradeAt = 1 << 60 // never
	case 1:
		w.upgradeAt = 200 + rng.Int64N(1000)
	default:
		w.upgradeAt = -upgradeSpread // all nodes know of it from the start
	}
}

// format returns the cluster format that an owner records in its entries; 0 means format 5. Nodes learn of an upgrade at different
// times, so an entry in the old format can follow one in the new.
func (o *owner) format() int {
	w := o.g.w
	lag := int64(o.n.id) * 37 % upgradeSpread // arbitrary, and different for each node
	if w.now < w.upgradeAt+lag {
		w.count(statOldFormat)
		return 0
	}
	w.count(statLatestFormat)
	return message.LatestFormat
}
