// Package plural makes English nouns agree with a number, as in "1 node" and "3 companies". It knows only the regular plurals that
// dmalloc's texts need. It is pure.
package plural
