// Package dotgen draws what a cluster holds, how it stands and who has led it, as DOT for graphviz and xdot. It draws
// a picture.State, as the web page and `top` do, and judges nothing itself.
//
//	             up to 30 allocations    a frame a company, a box a block, an arrow along each allocation over several companies
//	DrawHeap     more                    a line a company: its nodes, and its blocks by address; neighbours fold into one cell
//	DrawCluster                          a table of companies and nodes, with a mark for each replica; a sparse network as a graph next to it
//	DrawElections                        one axis of time, with a line a company, and what happened to nodes across all lines
//
//	DOTGEN1  Equal states give equal bytes, in whatever order the state is told: everything is sorted and
//	    deduplicated by all that is drawn, before the first id is given out.
//	DOTGEN2  Whatever a name or a state says, it is shown and never obeyed: text goes through quote, or through plain
//	    and hint inside a table, and no shape reads its label's text as a record.
//	DOTGEN3  Everything is bounded, and fits on a screen: what is left out is counted or named in a note.
//
// Each box, ellipse, frame and cell of a node, a company or a block carries an attribute id of our own, such as
// block_0x500000001000, by which a script finds it in the DOT file or in an SVG made of it; the numbers n1, n2 are
// github.com/emicklei/dot's. Colour never stands alone: a word or a sign says the same.
//
// It knows no time and no cluster: what is to be drawn comes in. A Row takes the allocations of a company as they are
// read, and keeps no more of them than a picture shows.
//
// Next: package client, which collects it.
package dotgen
