//go:build planted

package registers

import (
	"slices"

	"dmalloc/message"
)

// Plant injects the named bugs into every Operation and Memory created afterward, to show that a drill or a simulation detects
// them. Calling it without names removes all bugs. It must be called before any operation runs.
func Plant(names ...string) error {
	planted = 0
	for _, n := range names {
		i := slices.Index(variantNames[:], n)
		if i < 0 {
			return message.Errorf(message.InvalidArgument, "unknown planted register bug %s: expected one of %v", message.Quote(n), variantNames)
		}
		planted |= 1 << i
	}
	return nil
}

// Plants returns the names that Plant accepts.
func Plants() []string { return slices.Clone(variantNames[:]) }
