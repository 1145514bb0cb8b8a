package chunkstore

import (
	"sync"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// integrity is what this process knows about the condition of the files (CHUNKSTORE6). It is not stored: after a start, every
// pack is suspect. A damaged chunk keeps its entry, because it has references, and because its file may come back.
//
// It has knowledge at two levels. A pack is suspect or trusted. A tree is intact, broken or unknown, which verdict decides in
// this order:
//
//  1. A tree in the map broken is broken.
//  2. If no pack is suspect, every other tree is intact.
//  3. Otherwise only the trees in the map intact are, and the rest must be walked.
//
// A doubt is an event that invalidates earlier reads, such as a changed file. It makes packs suspect, and empties the map intact.
// Doubts are numbered, and a reader notes the number before it begins (see now). Its result then cannot override a doubt that
// arose during the read.
type integrity struct {
	onDamage func() // see Config.OnDamage

	mu      sync.Mutex                 // guards the fields below; no other lock is taken while it is held
	doubts  uint64                     // the number of the latest doubt
	suspect map[uint64]uint64          // packs whose chunks must be read before use, each with the doubt that made it suspect
	damaged map[uint64]map[uint64]bool // by pack, the offsets of the bodies that a read has found damaged
	losses  uint64                     // counts the discoveries of damage; the service audits the store when it grows

	// A verdict is the knowledge that a tree is intact or broken. These maps hold the verdicts, by the tree's root.
	// A chunk does not know its parents, so only a walk from the roots shows which trees a damaged chunk breaks.
	intact map[image.Name]bool // trees that were complete after the latest doubt; empty while no pack is suspect
	broken map[image.Name]bool // trees that were incomplete at their last walk

	corruptIndex error // the first error that has shown the index to be corrupt
}

func newIntegrity(onDamage func()) *integrity {
	if onDamage == nil {
		onDamage = func() {}
	}
	return &integrity{
		onDamage: onDamage,
		suspect:  map[uint64]uint64{},
		damaged:  map[uint64]map[uint64]bool{},
		intact:   map[image.Name]bool{},
		broken:   map[image.Name]bool{},
	}
}

// doubt makes packs suspect.
func (k *integrity) doubt(packs ...uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.doubtLocked(packs...)
}

// doubtLocked is doubt for a caller that holds k.mu. It discards all "intact" verdicts, because any tree may use these packs.
func (k *integrity) doubtLocked(packs ...uint64) {
	k.doubts++
	for _, number := range packs {
		k.suspect[number] = k.doubts
	}
	if len(k.intact) > 0 {
		k.intact = map[image.Name]bool{}
	}
}

// now returns the number of the latest doubt. A reader passes it to trust or record, as since, when its reads are finished.
func (k *integrity) now() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.doubts
}

// trust ends the suspicion of a pack whose chunks have all been read. It does nothing if the pack has been doubted again after
// the doubt with the number since.
func (k *integrity) trust(pack, since uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.suspect[pack] > since {
		return
	}
	delete(k.suspect, pack)
	delete(k.damaged, pack)
	if len(k.suspect) == 0 {
		k.intact = map[image.Name]bool{} // without a suspect pack, every tree that is not broken counts as intact
	}
}

func (k *integrity) isSuspect(pack uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, suspect := k.suspect[pack]
	return suspect
}

// noteChangedFile records that a pack's file is not as the store left it. That may also have undone earlier damage.
func (k *integrity) noteChangedFile(pack uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.damaged, pack)
	k.doubtLocked(pack)
	k.noteLoss()
}

// noteDamagedBody records a failed read of a body. It ignores further failures of the same body, which are common because other
// nodes keep asking for a chunk that they lack.
func (k *integrity) noteDamagedBody(at location) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.damaged[at.pack][at.offset] {
		return
	}
	if k.damaged[at.pack] == nil {
		k.damaged[at.pack] = map[uint64]bool{}
	}
	k.damaged[at.pack][at.offset] = true
	k.doubtLocked(at.pack)
	k.noteLoss()
}

// noteLoss announces a discovery of damage. k.mu is held.
func (k *integrity) noteLoss() {
	k.losses++
	k.onDamage()
}

// noteIndexError records the error of a read of the index, if it shows corruption. It returns err.
func (k *integrity) noteIndexError(err error) error {
	if err == nil || message.CodeOf(err) != message.Corrupt {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.corruptIndex == nil {
		k.corruptIndex = err
		k.noteLoss()
	}
	return err
}

// indexError returns why the index cannot be relied on, or nil.
func (k *integrity) indexError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.corruptIndex
}

// verdict reports whether a stored chunk and its descendants are known to be intact, or known not to be. If both results are
// false, only a walk can tell.
func (k *integrity) verdict(n image.Name) (intact, broken bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.broken[n] {
		return false, true
	}
	intact = len(k.suspect) == 0 || k.intact[n]
	return intact, false
}

// record stores the result of the walk of a tree. It remembers an intact tree only if no doubt has arisen during the walk, which
// began at the doubt with the number since. If no pack is suspect, every tree that is not broken counts as intact anyway.
func (k *integrity) record(n image.Name, intact bool, since uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !intact {
		k.broken[n] = true
		return
	}
	delete(k.broken, n)
	if since == k.doubts && len(k.suspect) > 0 {
		k.intact[n] = true
	}
}

// forgetBroken discards the verdict that a chunk is broken.
func (k *integrity) forgetBroken(n image.Name) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.broken, n)
}

// forgetChunk discards the verdicts on a deleted chunk.
func (k *integrity) forgetChunk(n image.Name) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.intact, n)
	delete(k.broken, n)
}

// forgetChunks discards all verdicts, after all entries have been deleted.
func (k *integrity) forgetChunks() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.intact)
	clear(k.broken)
}

// Distrust makes the store read every chunk again before it relies on it.
func (s *Store) Distrust() { s.integrity.doubt(s.packs.numbers()...) }

// Broken reports whether a root is known to lead to a damaged chunk. It does not block. See also [Store.Audit].
func (s *Store) Broken(root image.Name) bool {
	_, broken := s.integrity.verdict(root)
	return broken || s.integrity.indexError() != nil
}

// Losses returns a number that grows whenever the store discovers damage.
func (s *Store) Losses() uint64 {
	k := s.integrity
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.losses
}

// NeedsScrub reports whether [Store.Scrub] could end the suspicion of some pack.
func (s *Store) NeedsScrub() bool {
	k := s.integrity
	k.mu.Lock()
	defer k.mu.Unlock()
	// s.scrubbed is the latest doubt that a complete scrub has covered. Without a later doubt, a pack that is still suspect is
	// damaged.
	return k.doubts != s.scrubbed.Load() && len(k.suspect) > 0
}
