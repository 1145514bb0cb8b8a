// Package format turns values into the shell's text: cells, JSON, CSV cells, and tables that fit a terminal. It escapes
// what a terminal would interpret (invariant REPL4 in repl/doc.go). It has no state and knows no commands.
package format
