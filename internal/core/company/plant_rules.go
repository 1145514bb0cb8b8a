//go:build planted

package company

import "reflect"

// OldRule is a switch of rules.go: a way in which older data formats apply log entries differently.
type OldRule struct {
	Name  string // for Plant, such as "company.freeByName"
	Since int    // the first format that has the newest behavior
}

// OldRules lists the switches of the company. Plant accepts their names, and then applies the entries of all formats with the newest
// behavior of that switch.
func OldRules() []OldRule { return ListRules("company", rulesByFormat[:]) }

// ListRules lists the switches in a state machine's rules, which are structs of booleans, indexed by format.
func ListRules[Rules any](machine string, byFormat []Rules) []OldRule {
	var all []OldRule
	for field := range reflect.TypeFor[Rules]().Fields() {
		since := 0
		for !*switchOf(&byFormat[since], field) {
			since++
		}
		all = append(all, OldRule{Name: machine + "." + field.Name, Since: since})
	}
	return all
}

// ForceRule sets the switch that ListRules calls name in all formats, and reports whether there is one.
func ForceRule[Rules any](machine string, byFormat []Rules, name string) bool {
	for field := range reflect.TypeFor[Rules]().Fields() {
		if name != machine+"."+field.Name {
			continue
		}
		for format := range byFormat {
			*switchOf(&byFormat[format], field) = true
		}
		return true
	}
	return false
}

// switchOf returns the address of a field. Reflection alone cannot set one that is not exported.
func switchOf[Rules any](r *Rules, field reflect.StructField) *bool {
	return (*bool)(reflect.ValueOf(r).Elem().FieldByIndex(field.Index).Addr().UnsafePointer())
}
