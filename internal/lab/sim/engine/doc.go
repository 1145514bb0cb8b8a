// Package engine provides the parts that the simulators sim and liars share: the event queue, and the loop over many seeds.
package engine
