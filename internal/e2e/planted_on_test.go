//go:build planted

package e2e

// buildTags are the tags of the program under test. It has no bug unless DMALLOC_PLANT names one.
const buildTags = "planted"
