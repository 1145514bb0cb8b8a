package directory

import (
	"slices"

	"dmalloc/message"
)

// CanUseCustomPagers returns an error if the cluster's data format does not support custom pagers. They depend on locks, and so
// need the same format as CanLock.
func CanUseCustomPagers(d *message.Directory) error {
	return supports(d, "custom pagers", rulesFor(d).customPagers)
}

// pagerKinds returns the kinds of pager in the cluster's format. A stored refusal lists them, so the list of a released format
// must not change.
func pagerKinds(d *message.Directory) []string {
	return slices.DeleteFunc(message.PagerKinds(), func(kind string) bool {
		return kind == message.PagerCustom && !rulesFor(d).customPagers
	})
}
