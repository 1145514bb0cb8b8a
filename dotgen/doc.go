// Package dotgen draws a cluster's allocations, state and leader history as DOT, for Graphviz and xdot. Like the web page and
// `top`, it renders a picture.State and does not assess the cluster's health itself.
//
//	DrawHeap       a bar per company, to scale, above a box for each block and hole; it needs only the dot layout
//	DrawCluster    the nodes and their links, with faults on the edges, beside a table with a mark for each replica
//	DrawElections  a timeline with a lane per company, and node events across all lanes
//	DrawTrace      a sequence diagram of a traced command, with a lane per node; DrawTraceExcerpt fits it into a window
//
//	DOTGEN1  Output is deterministic, whatever the order of the input lists. Everything is sorted and deduplicated by all
//	    the fields that are drawn, before any id is assigned.
//	DOTGEN2  Names and other input are displayed, never interpreted. Text is escaped by quote and tooltip, or by plain
//	    and hint inside a table, and no shape parses its label as a record.
//	DOTGEN3  Every picture is bounded and fits on a screen. A note counts or names whatever is omitted.
//	DOTGEN4  A fault or another trace does not enlarge a picture, because xdot keeps its zoom when it reloads (frame.go).
//	DOTGEN5  A company's bar is to scale, and a funnel joins each box to exactly its addresses on the bar.
//
// Each box, ellipse and cell of a node, a company or a block has an id attribute, such as block_0x500000001000,
// so that scripts can find it in the DOT file or in a rendered SVG. The names n1, n2 of graph nodes mean nothing.
// Colour is never the only cue: a word or a symbol carries the same information.
//
// The package reads no clock and contacts no cluster: the caller supplies all data.
//
// Next: package client, which collects the data.
package dotgen
