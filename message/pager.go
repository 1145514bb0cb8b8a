package message

// PagerCustom is the kind of pager whose reads and writes a user's program decides: section 24.
const PagerCustom = "custom"

// IsCustom reports whether a user's program serves the namespace. p may be nil.
func (p *Pager) IsCustom() bool { return p != nil && p.Kind == PagerCustom }

// PagerLock returns the name of the lock whose holder serves a namespace with a custom pager.
func PagerLock(namespace string) string { return "pager:" + namespace }

// The steps of PAGER, which section 24 describes. Those from PagerWrite on need the role read-write.
const (
	PagerLocate = iota
	PagerRead
	PagerWatch
	PagerWrite
	PagerPoll
	PagerCached
	PagerAnswer
	PagerVerify
)
