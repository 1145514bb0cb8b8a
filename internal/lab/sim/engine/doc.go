// Package engine has what the simulators sim and liars share: the queue of a history's events, and the loop over many seeds.
package engine
