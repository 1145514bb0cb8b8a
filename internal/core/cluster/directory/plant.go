//go:build planted

package directory

import "dmalloc/internal/core/company"

// OldRules lists the switches of the directory (rules.go).
func OldRules() []company.OldRule { return company.ListRules("directory", rulesByFormat[:]) }

// Plant switches one of OldRules off in every directory of this process, so that the entries of all formats are applied with the
// newest behavior of that switch. It reports whether the name is known. Call it before anything runs.
func Plant(name string) bool { return company.ForceRule("directory", rulesByFormat[:], name) }
